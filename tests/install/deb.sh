# The package for Debian, under apt and systemd: on a new host, and in place of Debian's etcd.
. tests/install/host.sh
package=/dist/$(basename "$DIST"/oxetcd_*_"$ARCH".deb)
apt() { run host apt-get -y -o Dpkg::Use-Pty=0 -o Dpkg::Options::=--force-confold "$@" &>>apt.log; }

say "a new host"
apt install "$package"
run host etcdctl put greeting hello
serves hello
prints '^enabled$' host systemctl is-enabled etcd
has_manual

say "an upgrade starts the member anew"
before=$(host systemctl show -P MainPID etcd)
apt reinstall "$package"
serves hello
[ "$(host systemctl show -P MainPID etcd)" != "$before" ]

say "removal stops it and keeps the data"
apt purge oxetcd
ends 3 '^inactive$' host systemctl is-active etcd
apt install "$package"
serves hello

for options in "" --purge; do
  say "Debian's etcd, with data and settings, is replaced by apt install $options"
  apt purge oxetcd
  host sh -c 'deluser --quiet etcd && rm -r /var/lib/etcd'
  apt install $(host find /opt -name 'etcd-*.deb')
  prints '^etcd Version' host etcd --version
  run host etcdctl put greeting 'from etcd'
  member=$(host etcdctl member list)
  echo 'DAEMON_ARGS="--listen-metrics-urls http://127.0.0.1:2381"' >>host/etc/default/etcd
  apt install $options "$package"
  serves 'from etcd'
  same "$(host etcdctl member list)" "$member"

  say "the purge of etcd-server leaves data, user, settings and unit"
  run host dpkg --purge etcd-server &>>apt.log
  run host systemctl restart etcd
  serves 'from etcd'
  prints '^ok$' curl -fsS http://127.0.0.1:2381/readyz
  prints '^enabled$' host systemctl is-enabled etcd
done

say "Debian's etcd replaces the package, with its own unit and the same settings"
# Debian 12's etcd is too old for a swap, so it gets a new data directory.
echo ETCD_DATA_DIR=/var/lib/etcd/returned >>host/etc/default/etcd
apt install $(host find /opt -name 'etcd-*.deb')
eventually host etcdctl endpoint health
run test -d host/var/lib/etcd/returned/member
prints '^etcd - highly-available' host systemctl show -P Description etcd
prints '^enabled$' host systemctl is-enabled etcd
