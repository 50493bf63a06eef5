# shellcheck shell=bash
# Nodes. Node N has the address 192.0.2.1N, the root directory $WORK/nodeN, and its own mount,
# network, PID, UTS, IPC and cgroup namespaces.

create_network() {
  ip link set lo up
  ip link add nodes up type bridge
  ip address add 192.0.2.1/24 dev nodes
}

# Prints the cgroup that holds this run's nodes, once for each hierarchy. With cgroup v1, it is below
# the caller's. With v2, it is below the root, because a cgroup with processes cannot delegate.
cgroups() {
  local controllers path mount
  if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    echo "/sys/fs/cgroup/${WORK##*/}"
    return
  fi
  while IFS=: read -r _ controllers path; do
    if [ -z "$controllers" ]; then
      mount=$(findmnt -nf -t cgroup2 -o TARGET) || continue
    else
      mount=$(findmnt -nf -t cgroup -O "$controllers" -o TARGET) || continue
    fi
    echo "$mount${path%/}/${WORK##*/}"
  done </proc/self/cgroup
}

# enter_cgroups N: moves the calling shell into the cgroups of node N.
enter_cgroups() {
  local group directory file
  for group in $(cgroups); do
    mkdir -p "$group/node$1"
    for directory in "$group" "$group/node$1"; do
      if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
        echo '+cpu +cpuset +memory +pids' >"$directory/../cgroup.subtree_control"
      elif [ -e "$directory/cpuset.mems" ]; then
        for file in cpuset.cpus cpuset.mems; do cat "$directory/../$file" >"$directory/$file"; done
      fi
    done
    # On a busy machine, all nodes together would otherwise get only as much CPU time as one thread.
    [ ! -e "$group/cpu.shares" ] || echo 4096 >"$group/cpu.shares"
    [ ! -e "$group/cpu.weight" ] || echo 400 >"$group/cpu.weight"
    echo $BASHPID >"$group/node$1/cgroup.procs"
  done
}

# remove_cgroups [NODE]: removes the cgroups of that node, or of all nodes.
remove_cgroups() {
  local group
  for group in $(cgroups); do
    group+=/${1:-}
    [ ! -d "$group" ] || eventually find "$group" -depth -type d -delete
  done
}

# create_disk N: creates the root directory of node N.
create_disk() {
  local root=$WORK/node$1 name
  mkdir -p "$root"/{usr,dev,sys,proc,run,mnt,tmp,root,srv/etcd-backup,var/{log,lib},opt/{bin,images},etc/{containerd,cni/net.d,ssl/certs}}
  for name in bin sbin lib lib64; do ln -s usr/$name "$root/$name"; done
  ln -s ../run "$root/var/run"
  ln -s /opt/images/oxetcd.oci "$root/root/etcd-v3.7.1-linux-amd64.oci.tar"
  cp -a /etc/alternatives "$root/etc"
  cp -L /etc/os-release "$root/etc"
  echo 'root:x:0:0::/root:/bin/bash' >"$root/etc/passwd"
  echo root:x:0: >"$root/etc/group"
  printf '127.0.0.1 localhost\n192.0.2.1%s node%s\n' "$1" "$1" >"$root/etc/hosts"
  echo 'nameserver 127.0.0.1' >"$root/etc/resolv.conf"
  tr -d - </proc/sys/kernel/random/uuid >"$root/etc/machine-id"
  cat >"$root/etc/containerd/config.toml" <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.k8s.io/pause:3.10.1"
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/opt/bin"
END
  cat >"$root/etc/cni/net.d/pods.conflist" <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "cubic-bridge", "bridge": "pods", "isDefaultGateway": true,
  "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.$1.0/24", "dataDir": "/run/cni-ipam"}}]}
END
}

# on N COMMAND..: runs a command on node N. With GOGC, Go programs use more memory and less CPU time.
on() {
  nsenter -t "$(<"$WORK/node$1.pid")" -m -n -p -u -i -C -r -w \
    env -i -C /root PATH=/opt/bin:/usr/sbin:/usr/bin HOME=/root GOGC=400 KUBE_EDITOR=edit-etcd-section "${@:2}"
}

# boot N: starts node N. A new node gets the images of etcd and Kubernetes, but not that of oxetcd.
boot() {
  local root=$WORK/node$1 parent pid image
  [ -d "$root" ] || create_disk "$1"
  rm -f "$root/started"
  (
    enter_cgroups "$1"
    exec setsid unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child \
      env -i PATH=/usr/sbin:/usr/bin bash "$HERE/node-init.sh" "$WORK" "node$1"
  ) </dev/null &>"$root.log" &
  parent=$!
  disown
  eventually test -e "$root/started"
  # With cgroup v2, the waiting `unshare` must leave the node's root cgroup too, as node-init.sh has.
  [ ! -e /sys/fs/cgroup/cgroup.controllers ] || echo $parent >"$(cgroups)/node$1/init/cgroup.procs"
  pid=$(pgrep -P $parent)
  echo "$pid" >"$root.pid"
  ip link del "node$1" 2>/dev/null || true
  ip link add "node$1" master nodes up type veth peer name eth0 netns "$pid"
  on "$1" sh -ec "ip link set lo up; ip address add 192.0.2.1$1/24 dev eth0; ip link set eth0 up
    ip route add default via 192.0.2.1; echo 1 >/proc/sys/net/ipv4/ip_forward"
  on "$1" cubic
  eventually on "$1" ctr version
  if [ -e "$root/var/lib/kubelet/config.yaml" ]; then
    on "$1" systemctl start kubelet
  else
    for image in "$WORK"/images/*.tar; do quietly on "$1" ctr -n k8s.io images import "/opt/images/${image##*/}"; done
  fi
}

# power_off N: kills every process of node N with SIGKILL. Its disk remains.
power_off() {
  local pid
  pid=$(<"$WORK/node$1.pid")
  kill -KILL "$pid"
  eventually test ! -e "/proc/$pid"
  rm "$WORK/node$1.pid"
  # When the kubelet starts, it waits three seconds for each cgroup of a container that is gone.
  remove_cgroups "node$1"
}
