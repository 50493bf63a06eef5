#!/usr/bin/env bash
# killed-restores.sh KILLED CONTINUING: kills each kind of restore, and a recovery, before every system
# call that renames or removes a file. KILLED is the oxetcd that is killed, and CONTINUING the one that
# takes over its files, which may be the same.
#
# Each interrupted restore must be complete or can be repeated. With an old member put back, no
# repetition may delete or change its files, and the restore can be abandoned.
#
# It needs strace, and three local ports from PORT on (24790 by default).
set -euo pipefail
killed=$(realpath "$1") oxetcd=$(realpath "$2") work=$(mktemp -d) pid=
trap '[ -z "$pid" ] || kill -9 "$pid"; rm -rf "$work"' EXIT
cd "$work"

client=http://127.0.0.1:${PORT:=24790} peer=http://127.0.0.1:$((PORT + 1))
identity=(--name m0 --data-dir "$work/data" --initial-cluster "m0=$peer" --initial-advertise-peer-urls "$peer")
server=(server "${identity[@]}" --listen-peer-urls "$peer" --{listen,advertise}-client-urls="$client")
case=setup cases=0

fail() {
  tail -n 5 log
  find data wal 2>/dev/null | sort
  echo "FAILED: $case: $1"
  exit 1
}

ctl() { "$oxetcd" ctl --endpoints "$client" "$@"; }

# start BINARY FLAG..: starts a member, and waits until it serves.
start() {
  local deadline=$((SECONDS + 120))
  "$1" "${server[@]}" "${@:2}" 2>log &
  pid=$!
  until ctl get k --command-timeout 300ms >/dev/null 2>&1; do
    kill -0 "$pid" 2>/dev/null || { pid= && fail "the member exited"; }
    ((SECONDS < deadline)) || fail "the member does not serve"
    sleep 0.1
  done
}

stop() {
  kill "$pid"
  wait "$pid" || true
  pid=
}

# serves VALUE FLAG..
serves() {
  start "$oxetcd" "${@:2}"
  [ "$(ctl get k --print-value-only --command-timeout 60s)" = "$1" ] || fail "the member lacks the value $1"
  stop
}

# reset removes the member's files, and gives the restore an untouched copy of the backup.
reset() {
  rm -rf data wal wal.tmp copy
  cp -r backup copy
}

# kill_at CALL N ARGUMENT..: kills etcdutl before its main thread makes the call for the Nth time.
# Fails if it has ended successfully before that.
kill_at() {
  local status=0
  { strace -o /dev/null -e "trace=$1" -e "inject=$1:error=EIO:signal=KILL:when=$2" \
    "$killed" utl "${@:3}" >log 2>&1 || status=$?; } 2>/dev/null
  ((status == 0 || status == 137)) || fail "etcdutl exited with $status"
  ((status != 0))
}

# is_new succeeds once for each set of file names that a kind of command leaves.
declare -A seen=()
is_new() {
  local names
  names=$1-$({ find data wal wal.tmp 2>/dev/null || true; } | sed 's/\.[0-9]*-[0-9]*\.tmp$//' | sort | cksum)
  [ -z "${seen[$names]:-}" ] && seen[$names]=1 && ((++cases))
}

# each_kill PREPARE CHECK ARGUMENT..: runs CHECK on each set of files that the command can leave.
each_kill() {
  local call n before=$cases
  for call in rename renameat renameat2 unlink unlinkat rmdir; do
    for ((n = 1; ; n++)); do
      case="etcdutl ${*:3}, killed before $call $n"
      "$1"
      # The question mark allows for architectures without this call.
      kill_at "?$call" "$n" "${@:3}" || break
      if is_new "${*:3}"; then "$2" "${@:3}"; fi
    done
  done
  ((cases > before)) || fail "it was never killed"
  echo "$((cases - before)) interruptions: etcdutl ${*:3:2} ${wal_flag[0]:-}"
}

# put_back WHAT: replaces the interrupted restore's `member` and WAL with the old ones, or only the WAL.
put_back() {
  rm -rf data wal wal.tmp
  cp -a interrupted/. .
  rm -rf data/member "$wal_dir"
  [ "$1" = wal ] || cp -a old data/member
  rm -rf data/member/wal
  cp -a old/wal "$wal_dir"
}

# sums DIRECTORY..: prints the distinct checksums of the files.
sums() { { find "$@" -type f -exec cksum {} + 2>/dev/null || true; } | cut -d' ' -f1,2 | sort -u; }

check_restore() {
  local what before
  rm -rf interrupted && mkdir interrupted
  for what in data wal wal.tmp; do [ ! -e $what ] || cp -a $what interrupted; done
  if ! "$oxetcd" utl check --data-dir data "${wal_flag[@]}" >log 2>&1; then
    "$oxetcd" utl "$@" >log 2>&1 || fail "the restore cannot be repeated"
  fi
  serves restored "${wal_flag[@]}"

  for what in ${wal_flag[0]:+wal} member; do
    put_back "$what"
    before=$(sums data/member "$wal_dir")
    if "$oxetcd" utl "$@" >log 2>&1; then fail "a restore succeeded over the old $what"; fi
    [ "$(sums data/member "$wal_dir")" = "$before" ] || fail "a restore has changed the old $what"
  done
  rm -rf data/.restoring
  serves old "${wal_flag[@]}"
}

# The backup and the snapshot have the value "restored".
start "$killed" --backup-url "file://$work/backup"
ctl put k restored --command-timeout 60s >/dev/null
ctl backup now --command-timeout 60s >/dev/null
ctl snapshot save snapshot.db --command-timeout 60s >/dev/null 2>&1
ctl put k old --command-timeout 60s >/dev/null
# This voter never starts, so the quorum is lost.
ctl member add m1 --peer-urls "http://127.0.0.1:$((PORT + 2))" --command-timeout 60s >/dev/null
stop
cp -a data unrecovered
# The WAL of a recovered member has only its first segment, and cannot be read from index 0.
"$killed" utl recover --yes --data-dir data >log 2>&1 || fail "the recovery failed"
start "$killed"
stop
mv data/member old

for wal_dir in "$work/data/member/wal" "$work/wal"; do
  wal_flag=()
  [ "$wal_dir" != "$work/wal" ] || wal_flag=(--wal-dir "$wal_dir")
  each_kill reset check_restore snapshot restore snapshot.db "${identity[@]}" "${wal_flag[@]}"
  each_kill reset check_restore restore --from "file://$work/copy" --revision 2 "${identity[@]}" "${wal_flag[@]}"
done

wal_flag=()
unrecovered() { reset && cp -a unrecovered data; }
check_recovery() {
  "$oxetcd" utl "$@" >log 2>&1 || fail "the recovery cannot be repeated"
  serves old
}
each_kill unrecovered check_recovery recover --yes --data-dir data

# A founder works on many threads, so its steps are selected by their files. This value of
# --restore-from can be used only once.
founder=(--auto-membership --backup-url "file://$work/copy" --restore-from revision:2)
for step in mkdir:member.staged rename:member.staged/wal.tmp statx:member.abandoned rename:member.staged \
  unlink:oxetcd.swap; do
  case="the founder, killed before $step" status=0
  reset
  { timeout 60 strace -f -o /dev/null -P "$work/data/${step#*:}" -e "trace=/^${step%%:*}" \
    -e "inject=/^${step%%:*}:error=EIO:signal=KILL" "$killed" "${server[@]}" "${founder[@]}" 2>log ||
    status=$?; } 2>/dev/null
  ((status == 137)) || fail "it was not killed"
  serves restored "${founder[@]}"
  ((++cases))
done
echo "PASSED: $cases interruptions"
