# The package for Fedora and its kin, under rpm and systemd.
. tests/install/host.sh
package=/dist/$(basename "$DIST"/oxetcd-*."$(uname -m)".rpm)
# The host is a Debian, whose shell and useradd are not in rpm's database.
rpm() { run host rpm --nodeps "$@" &>>rpm.log; }

say "a new host"
prints 'digests OK' host rpm --checksig "$package"
rpm --install "$package"
rpm --verify oxetcd
ends 3 '^inactive$' host systemctl is-active etcd
echo ETCD_NAME=chosen >>host/etc/default/etcd
run host systemctl enable --now etcd
run host etcdctl put greeting hello
serves hello
has_manual

say "an upgrade keeps the settings and starts the member anew"
before=$(host systemctl show -P MainPID etcd)
rpm --reinstall "$package"
eventually host test ! -e "/proc/$before"
eventually host systemctl is-active etcd
serves hello
prints ', chosen, ' host etcdctl member list

say "removal stops it and keeps the data"
rpm --erase oxetcd
ends 3 '^inactive$' host systemctl is-active etcd
rpm --install "$package"
run host systemctl start etcd
serves hello
