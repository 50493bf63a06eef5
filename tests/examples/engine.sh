# shellcheck shell=bash
# A Docker engine that leaves nothing on the machine.

ENGINE=$SOURCE/target/peers/docker

# Debian's package is only unpacked, because installing it would start a service.
unpack_engine() (
  [ ! -e "$ENGINE/unpacked" ] || return 0
  rm -rf "$ENGINE"
  micromamba create -q -y --no-deps -c conda-forge -p "$ENGINE" docker-compose=5.5.1
  cd "$ENGINE" || return
  apt-get -qq update
  apt-get -qq download docker.io libdevmapper1.02.1
  for package in ./*.deb; do
    dpkg -x "$package" .
    rm "$package"
  done
  touch unpacked
)

start_engine() {
  local directory layers
  mount -t tmpfs tmpfs /run
  # The engine writes to these directories.
  for directory in /etc /opt; do
    layers=/run/overlay$directory
    mkdir -p "$layers"/{upper,work}
    mount -t overlay overlay "$directory" \
      -o "lowerdir=$directory,upperdir=$layers/upper,workdir=$layers/work"
  done
  # In a container this file is a mount, which the overlay hides.
  echo '127.0.0.1 localhost' >/etc/hosts
  # It can change only the kernel parameters of its own network.
  mount --bind /proc/sys/net /proc/sys/net
  mount --rbind /proc/sys /proc/sys
  mount -o remount,bind,ro /proc/sys

  unset "${!DOCKER_@}" "${!COMPOSE_@}"
  export DOCKER_CONFIG=$WORK/client
  mkdir -p "$DOCKER_CONFIG/cli-plugins"
  ln -s "$ENGINE/bin/docker-compose" "$DOCKER_CONFIG/cli-plugins"
  ln -s "$ENGINE"/usr/bin/docker "$ENGINE"/usr/sbin/{dockerd,docker-proxy} "$WORK/bin"
  echo '{}' >daemon.json
  LD_LIBRARY_PATH=$(echo "$ENGINE"/lib/*-linux-gnu) dockerd --config-file daemon.json \
    --data-root "$WORK/docker" --cgroup-parent "${WORK##*/}" &>"$LOG/dockerd.log" &
  eventually docker info
  say "Docker $(docker version --format '{{.Server.Version}}') is running"
}

remove_cgroups() {
  eventually find /sys/fs/cgroup -ignore_readdir_race -depth -type d -path "*/${WORK##*/}*" -delete
}
