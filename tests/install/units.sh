# A member under our two systemd units and the strictest options that suit etcd, and its rollback.
# shellcheck shell=bash source=/dev/null
. tests/install/host.sh
run host systemctl start systemd-journald
run host dpkg --install "/dist/$(basename "$DIST"/oxetcd_*_"$ARCH".deb)" &>>dpkg.log
unit=host/etc/systemd/system/etcd.service

# lives DIRECTORY [SETTING]: a member with its data there writes, defragments, restarts and reads.
lives() {
  host install -d -o etcd "$1"
  printf '%s\n' "ETCD_DATA_DIR=$1/data" "${@:2}" >host/etc/default/etcd
  host systemctl daemon-reload
  host systemctl reset-failed etcd

  run host systemctl restart etcd
  run host etcdctl put greeting "$1"
  run host etcdctl defrag
  run host etcdctl snapshot save /tmp/saved 2>>snapshot.log
  same "$(host systemctl show -P NRestarts etcd)" 0

  run host systemctl restart etcd
  prints "^$1$" host etcdctl get greeting
  prints '^etcd_server_has_leader 1' curl -fsS http://127.0.0.1:2379/metrics
  same "$(host systemctl show -P NRestarts etcd)" 0
}
lives_with_backup() {
  lives "$1" "ETCD_BACKUP_URL=file://$1/backup"
  eventually host etcdctl backup now
  same "$(host systemctl show -P NRestarts etcd)" 0
}
# exposure_is_at_most TENTHS: the unit's score, where 100 means no protection.
exposure_is_at_most() { prints 'Overall' host systemd-analyze security --offline=true --threshold="$1" etcd.service; }
forgone_calls() { host journalctl -u etcd -o cat | grep 'without optional system calls'; }
logged() { host journalctl -u etcd -o cat | grep -E "$1"; }
watchdog_is() { host systemctl show -P WatchdogUSec etcd | grep -Ex "$1"; }
# drop_in NAME LINE..: replaces the drop-ins with one for the unit of that name.
drop_in() {
  rm -rf host/etc/systemd/system/etcd*.service.d
  mkdir "host/etc/systemd/system/$1.service.d"
  printf '%s\n' '[Service]' "${@:2}" >"host/etc/systemd/system/$1.service.d/test.conf"
  host systemctl daemon-reload
}

mkdir rollback
awk -v directory=rollback -f "$SOURCE/tests/install/blocks.awk" "$SOURCE/docs/start/rollback.md"
install -D "$REAL_ETCD" host/opt/etcd-old/etcd
# rolls_back DIRECTORY: a member of etcd migrates, and returns by the manual's commands alone.
rolls_back() {
  install "$REAL_ETCD" host/usr/bin/etcd
  lives "$1"
  install bin/etcd host/usr/bin/etcd
  run host systemctl restart etcd
  run host etcdctl put greeting migrated
  eventually watchdog_is 1min
  eventually sh -c "curl -fsS http://127.0.0.1:2379/metrics | grep '^oxetcd_reversible{.* 1$'"

  run host bash -ec "$(sed s,/usr/local/bin/,/usr/bin/, rollback/*-_Swap_*)"
  run host cmp /opt/etcd-old/etcd "/proc/$(host systemctl show -P MainPID etcd)/exe"
  prints '^migrated$' host etcdctl get greeting
  run watchdog_is '0|infinity'
  install bin/etcd host/usr/bin/etcd
}

say "the unit of the packages, with data and backups anywhere"
exposure_is_at_most 50
lives_with_backup /home/elsewhere
rolls_back /var/lib/etcd/package

say "a drop-in for Debian's unit, under its alias, with a command for root and a wrapper"
drop_in etcd2 'ExecStartPre=/usr/bin/install -o etcd -m 600 /dev/null /etc/etcd.key' \
  NotifyAccess=all ExecStart= 'ExecStart=/bin/sh -c "/usr/bin/etcd; exit"'
lives /var/lib/etcd/drop-in
same "$(host stat -c %U /etc/etcd.key)" etcd
eventually watchdog_is 1min

say "the watchdog can be changed or turned off, and ends a member that hangs"
drop_in etcd WatchdogSec=300
lives /var/lib/etcd/watchdog
run watchdog_is 5min
drop_in etcd WatchdogSignal=SIGKILL
lives /var/lib/etcd/watchdog OXETCD_WATCHDOG_SEC=0
run watchdog_is '0|infinity'
echo OXETCD_WATCHDOG_SEC=3 >>host/etc/default/etcd
run host systemctl restart etcd
eventually watchdog_is 3s
run host systemctl kill --signal=STOP etcd
eventually logged 'Watchdog timeout'
drop_in etcd

say "the unit for a binary"
cp "$SOURCE/packaging/etcd.service" $unit
exposure_is_at_most 30
lives_with_backup /var/lib/etcd/binary
same "$(forgone_calls)" ""

say "messages name the option that forbids a directory"
host install -d -o etcd /srv/etcd-backup /var/log/etcd
backup_reports() { { host etcdctl backup status 2>&1 || true; } | grep -F "$1"; }
lives /var/lib/etcd/paths ETCD_BACKUP_URL=file:///srv/etcd-backup
eventually backup_reports ReadWritePaths=
echo ETCD_AUDIT_LOG_PATH=/var/log/etcd/audit.log >>host/etc/default/etcd
ends 1 failed host systemctl restart etcd
eventually logged 'audit.log.*ReadWritePaths='
drop_in etcd 'ReadWritePaths=/srv/etcd-backup /var/log/etcd'
run host systemctl restart etcd
eventually host etcdctl backup now

say "a backup that systemd would delete is reported"
# A member whose own data is on a tmpfs reports no such risk.
host mkdir /srv/{lower,upper,work} /var/lib/etcd/lasting
host mount -t overlay -o lowerdir=/srv/lower,upperdir=/srv/upper,workdir=/srv/work overlay /var/lib/etcd/lasting
lives /var/lib/etcd/lasting ETCD_BACKUP_URL=file:///var/tmp/backup
eventually backup_reports PrivateTmp=

say "a filter that kills, and the options that our units leave out"
cat >>$unit <<'UNIT'
[Service]
SystemCallErrorNumber=kill
SystemCallFilter=
SystemCallFilter=@system-service
SystemCallFilter=~@aio @chown @ipc @keyring @memlock @privileged @resources @setuid
RestrictAddressFamilies=~AF_NETLINK
CapabilityBoundingSet=
InaccessiblePaths=/dev/shm
PrivateIPC=true
PrivateUsers=true
ProcSubset=pid
RemoveIPC=true
RestrictRealtime=true
UMask=0077
UNIT
lives_with_backup /var/lib/etcd/strict
eventually forgone_calls

say "etcd runs under the same unit"
rolls_back /var/lib/etcd/real
