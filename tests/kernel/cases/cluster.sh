# shellcheck shell=bash
# cluster/NAME: three members on loopback, under a client that records each write that was acknowledged.

OXETCD=/opt/oxetcd/etcd
ETCD=/opt/etcd/etcd
MEMBERS=m1=http://127.0.0.1:12380,m2=http://127.0.0.1:22380,m3=http://127.0.0.1:32380
pids=()

# ctl N ARGUMENT..: runs etcdctl against member N.
ctl() { etcdctl --endpoints "127.0.0.1:${1}2379" --dial-timeout 30s --command-timeout 60s "${@:2}"; }

# start N PROGRAM [FLAG..]. The timeouts suit an emulated processor.
start() {
  "$2" --name "m$1" --data-dir "m$1" --initial-cluster $MEMBERS --heartbeat-interval 500 --election-timeout 5000 \
    --listen-client-urls "http://127.0.0.1:${1}2379" --advertise-client-urls "http://127.0.0.1:${1}2379" \
    --listen-peer-urls "http://127.0.0.1:${1}2380" --initial-advertise-peer-urls "http://127.0.0.1:${1}2380" \
    "${@:3}" &>>"$LOGS/m$1.log" &
  pids[$1]=$!
}

# start_all PROGRAM [FLAG..]
start_all() {
  local n
  for n in 1 2 3; do start $n "$@"; done
  for n in 1 2 3; do eventually serves $n; done
}

# kill_members N..: fails if one of them has already exited.
kill_members() {
  local n status
  for n; do kill -KILL "${pids[n]}"; done
  for n; do
    status=0
    wait "${pids[n]}" 2>/dev/null || status=$?
    [ $status = 137 ]
  done
}

# put N KEY VALUE: takes Base64 for the JSON gateway. It starts no process, which is slow under emulation.
put() {
  local body="{\"key\": \"$2\", \"value\": \"$3\"}" status
  {
    printf 'POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s' ${#body} "$body" >&3 &&
      read -r -t 10 _ status _ <&3 && [ "$status" = 200 ]
  } 3<>"/dev/tcp/127.0.0.1/${1}2379"
}

serves() { put "$1" ping pong; }

# Writes new keys through all members in turn, until stop_writer.
start_writer() {
  local number=0 key value
  touch writing acknowledged
  [ -e silence ] || mkfifo silence
  {
    trap '' PIPE
    while [ -e writing ]; do
      number=$((number + 1))
      printf -v key 'test%08d%08d' $BASHPID $number
      # Most values span several pages.
      printf -v value '%s%0*d' "$key" $((number * 7919 % 3000 * 4 + 8)) $number
      if put $((number % 3 + 1)) "$key" "$value"; then echo "$key $value" >>acknowledged; fi
      read -r -t 0.05 <>silence || true
    done
  } &>>"$LOGS/writer.log" &
  writer=$!
}
stop_writer() { rm writing && wait "$writer"; }

has_acknowledged() { [ "$(wc -l <acknowledged)" -ge "$1" ]; }
await_writes() { eventually has_acknowledged $(($(wc -l <acknowledged) + $1)); }

# Every member has every acknowledged write, and all have the same hash at one revision.
check_members() {
  local n revision hashes=()
  for n in 1 2 3; do
    ctl $n get --prefix '' -w json | tr '{' '\n' |
      awk -F'"' '$2 == "key" { for (i = 6; i < NF; i++) if ($i == "value") print $4, $(i + 2) }' >stored
    awk -v member=$n 'FILENAME == "stored" { values[$1] = $2; next }
      values[$1] "" != $2 "" { print "m" member " lacks the acknowledged write of " $1; lost = 1 } END { exit lost }' stored acknowledged
    [ $n != 1 ] || revision=$(current_revision)
    hashes[n]=$(ctl $n endpoint hashkv --rev "$revision" -w json | grep -o '"hash":[0-9]*')
    [ "${hashes[n]}" = "${hashes[1]}" ] || { echo "the hashes differ: ${hashes[*]}" && return 1; }
  done
  say "all members have the $(wc -l <acknowledged) acknowledged writes"
}

current_revision() { ctl 1 get none -w fields | sed -n 's/^"Revision" : //p'; }

# Writes the number of the leader to the file `leader`.
find_leader() {
  local n
  for n in 1 2 3; do
    if ctl $n endpoint status | grep -q ', true, false, '; then echo $n >leader && return; fi
  done
  return 1
}

# The restored cluster has the writes from before the restore, and accepts new ones.
check_restored() {
  check_members
  start_writer
  await_writes 10
  stop_writer
  check_members
}

case_kill() {
  start_all $OXETCD
  start_writer
  await_writes 30
  say "kill the leader"
  eventually find_leader
  kill_members "$(<leader)"
  await_writes 10
  start "$(<leader)" $OXETCD
  await_writes 20
  say "kill all members"
  kill_members 1 2 3
  start_all $OXETCD
  await_writes 10
  stop_writer
  check_members
}

case_snapshot() {
  local n
  start_all $OXETCD
  start_writer
  await_writes 30
  stop_writer
  check_members
  ctl 2 defrag
  ctl 2 snapshot save snapshot.db
  kill_members 1 2 3
  rm -r m1 m2 m3
  for n in 1 2 3; do
    etcdutl snapshot restore snapshot.db --name m$n --data-dir m$n --initial-cluster $MEMBERS \
      --initial-advertise-peer-urls http://127.0.0.1:${n}2380
  done
  start_all $OXETCD
  check_restored
}

case_backup() {
  local url=file://$PWD/backup
  start_all $OXETCD --backup-url "$url"
  # The writes follow the full backup, so they are restored from segments.
  eventually ctl 1 backup verify --from "$url"
  start_writer
  await_writes 30
  stop_writer
  eventually etcdutl restore --from "$url" --revision "$(current_revision)" --start-revision 1000000 --data-dir drill
  kill_members 1 2 3
  rm -r m1 m2 m3
  etcdutl restore --from "$url" --name m1 --data-dir m1 | tee restore.txt
  grep '^  etcdutl restore' restore.txt | bash -e
  # A member without a data directory would get the writes from the others.
  ls -d m2/member m3/member
  start_all $OXETCD --backup-url "$url"
  check_restored
}

case_takeover() {
  local n
  $ETCD --version
  start_all $ETCD
  start_writer
  await_writes 30
  for n in 1 2 3; do
    say "kill etcd on m$n, and start oxetcd on its data directory"
    kill_members $n
    start $n $OXETCD
    eventually serves $n
    grep -q 'took over the etcd database' "$LOGS/m$n.log"
    await_writes 10
  done
  stop_writer
  check_members
}

# This kernel gives huge pages to every process. A member may keep those that it got before `main`.
case_pages() {
  grep -F '[always]' /sys/kernel/mm/transparent_hugepage/enabled
  start_all $OXETCD
  awk '/^(Anonymous|AnonHugePages):/ { print } $1 == "AnonHugePages:" { few = $2 <= 6144 } END { exit !few }' \
    "/proc/${pids[1]}/smaps_rollup"
}

# The profiler reads the interrupted instruction from a register, which differs between architectures.
case_profile() {
  start_all $OXETCD --enable-pprof
  start_writer
  eventually profile_names_a_function
  stop_writer
}
profile_names_a_function() {
  /busybox wget -q -O profile.gz 'http://127.0.0.1:12379/debug/pprof/profile?seconds=5' &&
    gunzip -f profile.gz && grep -q tokio profile
}

"case_$1"
