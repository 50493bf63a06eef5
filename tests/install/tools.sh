#!/usr/bin/env bash
# Fetches the programs that the checks beside this file use, into the folder $1. Needs Debian.
set -euo pipefail
[ "$(id -u)" = 0 ] || { echo "these checks need root, for namespaces" >&2 && exit 1; }
mkdir -p "$1"
cd "$1"

packages=(ca-certificates curl iproute2 jq libdeflate-tools mmdebstrap openssl procps qemu-user rpm skopeo umoci)
if ! dpkg -s "${packages[@]}" &>/dev/null; then
  apt-get -qq update
  DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends "${packages[@]}"
fi

# Runs a command that fills a folder, unless it has succeeded before.
once() {
  [ ! -e "$1.done" ] || return 0
  echo "fetching $1"
  rm -rf --one-file-system "$1"
  "${@:2}"
  touch "$1.done"
}
conda() { micromamba create -q -y --no-deps -c conda-forge -p "$PWD/$1" "$2"; }

command -v helm >/dev/null || once helm conda helm kubernetes-helm=4.2.0
once python python3 -m pip install -q --root-user-action=ignore --target python kubernetes-validate==1.37.0
once markdown python3 -m pip install -q --root-user-action=ignore --target markdown markdown-it-py==4.0.0
# A Debian of the machine's release, with the packages of its etcd in /opt.
once debian unshare --mount mmdebstrap --quiet --mode=root --variant=apt --include=systemd,adduser,rpm \
  --dpkgopt=force-unsafe-io '--dpkgopt=path-exclude=/usr/share/locale/*' \
  --customize-hook='cd "$1/opt" && APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq download etcd-server etcd-client' \
  '' "$PWD/debian" /etc/apt/sources.list.d/debian.sources
