#!/bin/bash
# Regenerates the data dirs in this directory with real etcd: make.sh BIN_3.4 BIN_3.5 BIN_3.7
#
# Each case has the gzipped files of one member's data dir, and `members`, which is the output of
# `etcdctl member list` from etcd just before it stopped. The key `last` holds the name of the case.
set -eu
v34=$(realpath "$1") v35=$(realpath "$2") v37=$(realpath "$3")
cd "$(dirname "$0")"
work=$(mktemp -d)
declare -A pid
trap 'kill -9 "${pid[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
peer() { echo "http://127.0.0.1:231${1}0"; }
client() { echo "http://127.0.0.1:231${1}9"; }
cluster() { for n; do echo "m$n=$(peer "$n")"; done | paste -sd,; }
start() {
    local n=$1; shift
    "$bin/etcd" --name "m$n" --data-dir "$work/m$n" --listen-peer-urls "$(peer "$n")" \
        --initial-advertise-peer-urls "$(peer "$n")" --listen-client-urls "$(client "$n")" \
        --advertise-client-urls "$(client "$n")" --strict-reconfig-check=false "$@" 2>>"$work/log" &
    pid[$n]=$!
}
stop() { local signal=$1; shift; for n; do kill "$signal" "${pid[$n]}"; wait "${pid[$n]}" || true; unset "pid[$n]"; done; }
ctl() { "$bin/etcdctl" --endpoints "$(client "$via")" "$@"; }
retry() { for _ in $(seq 100); do "$@" >/dev/null 2>&1 && return; sleep 0.3; done; echo "failed: $*"; exit 1; }
id_of() { ctl member list | grep -F "$(peer "$1")" | cut -d, -f1; }
begin() { name=$1 bin=$2 via=1; rm -rf "$name" "$work"/m?; mkdir "$name"; }
pack() {
    (cd "$work/m$via" && find member -name db -o -name '*.wal' -o -name '*.snap') | while read -r file; do
        mkdir -p "$name/$(dirname "$file")"
        # Nearly all of a WAL segment or a database is preallocated zeros.
        [ "$(tail -c +65537 "$work/m$via/$file" | tr -d '\0' | wc -c)" = 0 ]
        head -c 65536 "$work/m$via/$file" | gzip -9n >"$name/$file.gz"
    done
}

# Member 3 is removed, then a snapshot is restored as member 3 alone. The bucket `members` keeps
# members 1 and 2, and `members_removed` keeps the ID that member 3 has again.
begin restored-3.4 "$v34"
for n in 1 2 3; do start $n --initial-cluster "$(cluster 1 2 3)"; done
retry ctl put last restored-3.4-unstarted
ctl member remove "$(id_of 3)"
retry ctl put other value
ctl snapshot save "$work/snapshot"
stop -9 1 2 3 2>/dev/null || true
rm -r "$work"/m?
"$bin/etcdctl" snapshot restore "$work/snapshot" --name m3 --data-dir "$work/m3" \
    --initial-cluster "$(cluster 3)" --initial-advertise-peer-urls "$(peer 3)"
via=3 name=restored-3.4-unstarted
rm -rf $name; pack
name=restored-3.4
start 3
retry ctl put last $name
ctl member list >$name/members
# Before its first start a member has not published its name and client URL.
sed "s|started, m3|unstarted, |; s|$(client 3)||" $name/members >restored-3.4-unstarted/members
stop -TERM 3
pack

# Grows one member to three through learners, then updates, adds and removes members. No key is written
# after the first, so the consistent index of 3.4 stays behind all of these changes.
grow() {
    start 1 --initial-cluster "$(cluster 1)" "$@"
    retry ctl put last "$name"
    for n in 2 3; do
        retry ctl member add m$n --learner --peer-urls "$(peer $n)"
        # A second learner is written to the WAL, and rejected when it is applied.
        if ctl member add m9 --learner --peer-urls "$(peer 9)" 2>/dev/null; then exit 1; fi
        start $n --initial-cluster "$(cluster $(seq $n))" --initial-cluster-state existing "$@"
        retry ctl member promote "$(id_of $n)"
        retry "$bin/etcdctl" --endpoints "$(client $n)" get last
    done
    retry ctl member update "$(id_of 3)" --peer-urls "$(peer 3),$(peer 8)"
    retry ctl member add m4 --learner --peer-urls "$(peer 4)"
    retry ctl member remove "$(id_of 4)"
    retry ctl member add m5 --learner --peer-urls "$(peer 5)"
    ctl member list >"$name/members"
    sleep 1
    stop -9 1 2 3
    pack
}
begin grown-3.4 "$v34"; grow
begin grown-3.7 "$v37"; grow --snapshot-count 10
begin grown-3.5-no-snap "$v35"; grow
begin grown-3.5 "$v35"; grow --snapshot-count 10

# Member 1 of that cluster is forced into a new one, and killed with its last write only in the WAL.
name=forced-3.5
rm -rf $name; mkdir $name
start 1 --force-new-cluster --backend-batch-interval 1h
retry ctl put last $name
ctl member list >$name/members
stop -9 1
pack
