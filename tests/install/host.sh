# Boots a copy of the Debian of tools.sh, with systemd. `host COMMAND..` runs a command in it.
. tests/install/lib.sh

cp -a "$TOOLS/debian/." host
mount --bind host host
mount -t tmpfs -o mode=755 tmpfs host/dev
devices host
ln -s /proc/self/fd host/dev/fd
# PrivateDevices= copies these too.
mknod -m 666 host/dev/full c 1 7
mknod -m 666 host/dev/tty c 5 0
ln -s pts/ptmx host/dev/ptmx
bind "$DIST" host/dist
echo host >host/etc/hostname
echo '127.0.0.1 localhost host' >host/etc/hosts
# Nothing but etcd and the journal starts: other units would set up a kernel that is not theirs.
rm -rf host/{etc,lib}/systemd/system/*.wants host/lib/systemd/system-generators host/etc/apt/sources.list*
mount -t sysfs -o ro sysfs host/sys

# On a host with cgroup v1, a container has no mount of version 2.
[ -n "$(findmnt -t cgroup2)" ] || mount -t cgroup2 cgroup2 /sys/fs/cgroup
# systemd sees only a control group of its own, below the one that this script is in.
GROUP=$(findmnt -fno TARGET -t cgroup2)$(sed -n 's/^0:://p' /proc/self/cgroup)
GROUP=$(mktemp -d "$GROUP/oxetcd-check.XXXXXX")
chmod 755 "$GROUP"
shut_down() {
  [ $? = 0 ] || host journalctl -n 30 --no-pager | cut -c1-400 || true
  kill -KILL "$INIT" && wait
  find "$GROUP" -type d -delete
}
(
  echo $BASHPID >"$GROUP/cgroup.procs"
  cd host
  exec unshare --mount --pid --cgroup --kill-child sh -ec '
    mount -t proc proc proc
    mount --bind -o ro proc/sys proc/sys
    mount -t cgroup2 cgroup2 sys/fs/cgroup
    pivot_root . mnt
    umount -l /mnt
    exec env -i container=other setpriv --bounding-set=-sys_time,-sys_module,-sys_boot \
      /lib/systemd/systemd --unit=multi-user.target'
) &>boot.log </dev/null &
INIT=$(eventually pgrep -P $!)
trap shut_down EXIT
# The root is the copy's once systemd runs; no command may enter before.
eventually grep -qx systemd "/proc/$INIT/comm"

host() { nsenter -t "$INIT" -m -p env -i PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive "$@"; }
eventually host systemctl is-active multi-user.target

# Checks that the unit runs oxetcd as the user etcd, and has the key that the test wrote.
serves() {
  prints '^active$' host systemctl is-active etcd
  same "$(host stat -c %U "/proc/$(host systemctl show -P MainPID etcd)")" etcd
  prints "\"etcdserver\":\"$VERSION\"" curl -fsS http://127.0.0.1:2379/version
  prints "^$1$" host etcdctl get greeting
}

# Checks that the package has installed the manual, and that the unit and the doctor refer to it.
has_manual() {
  run python3 "$SOURCE/tests/install/links.py" host/usr/share/doc/oxetcd
  prints 'file:/usr/share/doc/oxetcd/README.md .*/docs/operate/emergency\.' \
    host systemctl show -P Documentation etcd
  lose_quorum
  doctor_names /usr/share/doc/oxetcd host etcdctl
}
