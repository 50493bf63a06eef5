#!/usr/bin/env bash
# Runs the commands of docs/start/containers.md under a real Docker engine, and the programs of
# docs/start/clients.md against those containers, against oxetcd and against etcd.
#
#   run.sh IMAGE_ARCHIVE ETCD TOOLS [PART..]
#
# IMAGE_ARCHIVE is from `cargo xtask image`, ETCD is a binary of etcd, and TOOLS is the directory
# that .ci/tools prints. The parts are containers, oxetcd and etcd, and all run by default.
#
# It needs root on Debian, cgroups, overlayfs, Go, Python, Maven, micromamba, iproute2, iptables and
# jq. It unpacks a Docker engine of its own, and never uses the machine's. Servers and clients run
# in namespaces without a route to the outside. The logs are in target/nightly/examples.
set -Eeuo pipefail
HERE=$(dirname "$(realpath "$0")")
SOURCE=$(realpath "$HERE/../..")
LOGS=$SOURCE/target/nightly/examples
# shellcheck source=../kubernetes/kubeadm/checks.sh
. "$HERE/../kubernetes/kubeadm/checks.sh"
# shellcheck source=engine.sh
. "$HERE/engine.sh"
# shellcheck source=containers.sh
. "$HERE/containers.sh"
# shellcheck source=workers.sh
. "$HERE/workers.sh"
PATIENCE_SECONDS=120
trap '[ $BASH_SUBSHELL != 0 ] || echo "${BASH_SOURCE[0]}:$LINENO: failed: $BASH_COMMAND" >&2' ERR

# The script runs again as the first process of new namespaces, so that its exit kills everything.
if [ "${1:-}" = --inside ]; then
  ip link set lo up
  case $2 in
    containers) check_containers ;;
    *) check_workers "$2" ;;
  esac
  exit
fi

parts=("${@:4}")
[ $# -gt 3 ] || parts=(containers oxetcd etcd)
if [ $# -lt 3 ] || printf '%s\n' "${parts[@]}" | grep -qvxE 'containers|oxetcd|etcd'; then
  echo "usage: $0 IMAGE_ARCHIVE ETCD TOOLS [containers|oxetcd|etcd..]" >&2
  exit 2
fi

clean_up() {
  local status=$?
  set +e
  if [ -n "${child:-}" ]; then kill -KILL "$child" && wait "$child"; fi 2>/dev/null
  [ $status = 0 ] || echo "FAILED. The logs are in $LOGS."
  remove_cgroups
  rm -rf --one-file-system "$WORK"
}

rm -rf "$LOGS"
mkdir -p "$LOGS"
WORK=$(mktemp -d "$SOURCE/target/examples.XXXXXX")
export WORK
trap clean_up EXIT
mkdir "$WORK"/{bin,servers,blocks,image}
cp -L "$1" "$WORK/etcd-v3.7.1-linux-amd64.oci.tar"
cp -L "$2" "$WORK/servers/etcd"
cp -L "$3"/{containerd,containerd-shim-runc-v2,runc} "$WORK/bin"
layer=$(tar -xOf "$1" manifest.json | jq -r '.[0].Layers[0]')
tar -xOf "$1" "$layer" | tar -xz -C "$WORK/image"
ln "$WORK/image/usr/local/bin/etcd" "$WORK/servers/oxetcd"
ln "$WORK/image/usr/local/bin/etcd" "$WORK/bin/etcdctl"
git -C "$SOURCE" ls-files -z examples | (cd "$SOURCE" && xargs -0 cp --parents -t "$WORK")
for page in containers clients; do
  mkdir "$WORK/blocks/$page"
  sed 's/^<!-- not run: .*//' "$SOURCE/docs/start/$page.md" |
    awk -v directory="$WORK/blocks/$page" -f "$SOURCE/tests/install/blocks.awk"
done
unpack_engine
cd "$WORK"
build_workers

for part in "${parts[@]}"; do
  say "part: $part"
  mkdir "$LOGS/$part"
  LOG=$LOGS/$part PATH=$WORK/bin:$PATH \
    unshare --mount --net --pid --fork --kill-child --mount-proc \
    bash "$HERE/run.sh" --inside "$part" </dev/null &
  child=$!
  wait $child
  child=
done
say "passed: ${parts[*]}"
