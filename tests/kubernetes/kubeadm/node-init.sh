#!/usr/bin/env bash
# node-init.sh WORK NAME
# The first process of a node. It makes WORK/NAME the root directory, starts containerd, and restarts
# the kubelet whenever that exits, as kubeadm's systemd unit does.
set -euo pipefail
work=$1
root=$1/$2
hostname "$2"

mount --bind "$root" "$root"
mount -o bind,ro /usr "$root/usr"
mount -t tmpfs tmpfs "$root/usr/local"
mount -t tmpfs tmpfs "$root/usr/libexec"
mount -o bind,ro "$work/bin" "$root/opt/bin"
mount -o bind,ro "$work/images" "$root/opt/images"
# All nodes share this directory, like an NFS export.
mount --bind "$work/backup" "$root/srv/etcd-backup"
mount -t tmpfs tmpfs "$root/run"

mount -t tmpfs -o mode=755 tmpfs "$root/dev"
cp -a /dev/{null,zero,full,random,urandom,tty} "$root/dev"
mkdir "$root"/dev/{pts,shm}
mount -t devpts -o newinstance,ptmxmode=666 devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
ln -s null "$root/dev/kmsg"
ln -s /proc/self/fd "$root/dev/fd"

mount -t sysfs -o ro sysfs "$root/sys"
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
  # The kubelet can enable controllers only in a cgroup that has no processes.
  mkdir -p "$root/sys/fs/cgroup/init"
  echo $$ >"$root/sys/fs/cgroup/init/cgroup.procs"
else
  hierarchies=$(findmnt -rn -t cgroup,cgroup2 -o TARGET,FSTYPE,FS-OPTIONS)
  mount -t tmpfs tmpfs "$root/sys/fs/cgroup"
  while read -r path type options; do
    mkdir -p "$root$path"
    mount -t "$type" -o "$options" "$type" "$root$path"
  done <<<"$hierarchies"
fi

# Global kernel parameters are read-only, and the kubelet reads the values that it requires from plain files.
mount -t proc proc "$root/proc"
mount --bind "$root/proc/sys/net" "$root/proc/sys/net"
mount --rbind "$root/proc/sys" "$root/proc/sys"
mount -o remount,bind,ro "$root/proc/sys"
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p "$root/run")
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "$root/proc/sys/${setting%=*}"
done

cd "$root"
pivot_root . mnt
umount -l /mnt
mount --make-rshared /
export PATH=/opt/bin:/usr/sbin:/usr/bin HOME=/root GOGC=200
touch /started

until ip link show eth0 &>/dev/null; do sleep 0.1; done
containerd &>>/var/log/containerd.log &
while sleep 0.5; do
  [ -e /run/kubelet.enabled ] || continue
  read -ra flags < <(sed -n 's/^KUBELET_KUBEADM_ARGS="\(.*\)"$/\1/p' /var/lib/kubelet/kubeadm-flags.env) || continue
  kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf \
    --config=/var/lib/kubelet/config.yaml "${flags[@]}" &>>/var/log/kubelet.log &
  echo $! >/run/kubelet.pid
  wait $! || true
  rm /run/kubelet.pid
done
