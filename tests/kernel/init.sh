#!/busybox sh
# shellcheck shell=dash
# The first process of a guest. It mounts the file systems, and continues with guest.sh on the disk.
# If it fails, the kernel panics and QEMU exits.
set -eu
/busybox mkdir -p /applets
/busybox --install -s /applets
export PATH=/applets
mount -t devtmpfs devtmpfs /dev
# A module for a feature that the processor lacks does not load. A needed one is missed below.
for module in /modules/*; do insmod "$module" || true; done

mount -t ext4 /dev/vda /disk
cp -a /busybox /applets /disk
cd /disk
mkdir -p dev proc sys run tmp usr logs node
mount -t 9p -o trans=virtio,msize=512000,ro,cache=loose usr usr
mount -t 9p -o trans=virtio,msize=512000,ro,cache=loose node node
mount -t 9p -o trans=virtio,msize=512000 logs logs
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 -o nsdelegate,memory_recursiveprot cgroup2 sys/fs/cgroup
mount -t tmpfs tmpfs run
mount --move /dev dev
ln -s /proc/self/fd dev/fd
mkdir -p dev/shm
mount -t tmpfs tmpfs dev/shm
exec switch_root . /usr/bin/bash /tests/kernel/guest.sh
