# The image, unpacked into an empty root, serves and runs its tools.
. tests/install/lib.sh
nodes 1
unpack_image
container root
inside=(env -i "${IMAGE_ENV[@]}" "$UNSHARE" --root=root --wd="$(jq -r .process.cwd image/config.json)")
exec_in() { on 0 "${inside[@]}" "$@"; }

say "name and formats"
prints "/etcd:$VERSION-[0-9]+$" echo "$IMAGE"
run skopeo copy -q "docker-archive:${ARCHIVE%.tar.gz}.oci.tar" dir:docker
prints 'Amazon Root CA 1' openssl storeutl -noout -text root/etc/ssl/certs/ca-certificates.crt

say "a tool is copied out as docker cp does it"
tar -C root/usr/local/bin -c etcdutl | tar -x
prints "^etcdutl version: $VERSION$" ./etcdutl version

say "the default command serves"
start 0 "${inside[@]}" "$(jq -r '.process.args[]' image/config.json)"
eventually exec_in etcdctl put greeting hello
prints '^hello$' exec_in etcdctl --endpoints localhost:2379 get greeting
prints 'Snapshot saved' exec_in etcdctl snapshot save /tmp/a.db
prints '"totalKey":' exec_in etcdutl snapshot status /tmp/a.db -w json
prints '^hello$' exec_in /bin/sh -c 'ETCDCTL_API=3 etcdctl endpoint health && etcdctl get greeting'

say "on a terminal sh lists the keys, as under kubectl exec -it"
run exec_in etcdctl put /registry/pods/a one
{
  echo 'ls /registry'
  eventually grep -q pods terminal.log
  echo exit
} | on 0 timeout $PATIENCE_SECONDS script -qefc "${inside[*]} sh" terminal.log >/dev/null

say "random numbers need no device"
umount root/dev/{,u}random
rm root/dev/{,u}random
prints '^hello$' exec_in etcdctl get greeting

if ! ldd bin/etcd 2>/dev/null | grep '=>' >/dev/null; then
  say "a static binary ignores the modules that the host names for look-ups"
  printf '%s: systemd\n' hosts passwd group initgroups >root/etc/nsswitch.conf
  echo '127.0.0.1 member.test' >>root/etc/hosts
  prints '^hello$' exec_in etcdctl --endpoints member.test:2379 get greeting
fi
stop 0

say "root works on a data directory that its owner can change only through a group"
echo 'member:x:4711:4711::/:' >>root/etc/passwd
echo 'storage:x:4712:member' >>root/etc/group
cp -a root/var/lib/etcd/default.etcd root/data
chown -R 4711:4711 root/data
install -d -m 770 -o 0 -g 4712 root/data/member/snap
run exec_in etcdutl export --target-version 3.7 --data-dir /data

foreign=$DIST/etcd-v$VERSION-linux-arm64.oci.tar
if [ "$ARCH" != arm64 ] && [ -e "$foreign" ]; then
  say "the image for arm64 serves the same data, emulated"
  skopeo copy -q "oci-archive:$foreign" oci:layout:arm64
  umoci unpack --image layout:arm64 arm64
  # qemu keeps a record for each mapped page. With less address space the store takes a smaller map.
  start 0 prlimit --as=8000000000 qemu-aarch64 arm64/rootfs/usr/local/bin/etcd --data-dir root/var/lib/etcd/default.etcd
  eventually on 0 etcdctl put other value
  prints '^hello$' on 0 qemu-aarch64 arm64/rootfs/usr/local/bin/etcdctl get greeting
fi
