# shellcheck shell=bash
# The programs of docs/start/clients.md. Their whole output is compared, so a missed or repeated
# event fails the check.

WORKERS=(alice bob carol)
declare -A SECTION=([alice]=Go [bob]=Python [carol]=Java)
declare -A PID
TTL=30

# The last line of a block runs the program. The lines before it need the network.
build_workers() {
  local block
  for block in "$WORK"/blocks/clients/*; do
    say "building ${block##*_}"
    quietly bash -ec "$(sed '$d' "$block")"
  done
}

start_worker() {
  local commands
  commands=$(sed -n '1p; $s/^/exec /p' "$WORK"/blocks/clients/*"_${SECTION[$1]}")
  : >"$LOG/$1.expected"
  : >"$LOG/$1.out"
  PYTHONUNBUFFERED=1 env -C "$WORK" bash -ec "$commands" >>"$LOG/$1.out" 2>"$LOG/$1.err" &
  PID[$1]=$!
}

# A worker repeats its line while it waits.
output_matches() { awk '!/^waiting/ || !seen[$0]++' "$LOG/$1.out" | diff "$LOG/$1.expected" -; }

# worker_prints NAME LINE..: these are the worker's next lines.
worker_prints() {
  printf '%s\n' "${@:2}" >>"$LOG/$1.expected"
  eventually output_matches "$1"
}

all_print() {
  local name
  for name in "${WORKERS[@]}"; do worker_prints "$name" "$@"; done
}

start_in_turn() {
  local name earlier started=()
  for name in "${WORKERS[@]}"; do
    start_worker "$name"
    for earlier in "${started[@]}"; do worker_prints "$earlier" "PUT /workers/$name"; done
    started+=("$name")
    worker_prints "$name" "${started[@]/#/LIST /workers/}"
  done
}

all_lose_their_leases() {
  local name status
  for name in "${WORKERS[@]}"; do
    eventually grep -q 'lost the lease' "$LOG/$name.err"
    status=0
    wait "${PID[$name]}" || status=$?
    [ $status = 1 ]
  done
}

start_server() {
  "$WORK/servers/$SERVER" --data-dir "$WORK/$SERVER.data" &>>"$LOG/server.log" &
  SERVER_PID=$!
  eventually etcdctl endpoint health
}

kill_server() {
  local status=0
  kill -KILL "$SERVER_PID"
  wait "$SERVER_PID" 2>/dev/null || status=$?
  [ $status = 137 ]
}

# while_disconnected FUNCTION: the workers are paused, so they cannot reconnect before it has run.
while_disconnected() {
  kill -STOP "${PID[@]}"
  kill_server
  start_server
  quietly "$1"
  kill -CONT "${PID[@]}"
}

change_keys() {
  printf '\nput /workers/x 1\nput /workers/y 1\n\n\n' | etcdctl txn
  etcdctl del /workers/x
}

change_keys_and_compact() {
  local revision
  etcdctl del /workers/y
  etcdctl put /workers/z 1
  revision=$(etcdctl put /other 1 -w json | jq .header.revision)
  etcdctl compact "$revision"
}

check_workers() {
  local name lease
  SERVER=$1
  start_server
  say "the workers see each other"
  start_in_turn

  say "a watch resumes without a gap or a repetition"
  quietly etcdctl put /workers/w 1
  quietly etcdctl del /workers/w
  all_print {PUT,DELETE}\ /workers/w
  while_disconnected change_keys
  all_print PUT\ /workers/{x,y} "DELETE /workers/x"

  say "after a compaction, the workers list again"
  while_disconnected change_keys_and_compact
  all_print compacted LIST\ /workers/{alice,bob,carol,z}

  say "the leases outlast their TTL"
  sleep $((TTL + 5))
  quietly etcdctl del /workers/z
  all_print "DELETE /workers/z"

  say "a second run waits until the lease of the first has expired"
  for name in "${WORKERS[@]}"; do
    kill "${PID[$name]}"
    wait "${PID[$name]}" || true
    start_worker "$name"
  done
  for name in "${WORKERS[@]}"; do
    eventually grep -qx "LIST /workers/$name" "$LOG/$name.out"
    prints "^waiting for /workers/$name\$" head -n 1 "$LOG/$name.out"
  done

  say "a worker exits when its lease is revoked"
  for lease in $(etcdctl lease list | sed 1d); do quietly etcdctl lease revoke "$lease"; done
  all_lose_their_leases

  say "a worker exits when it cannot renew its lease"
  start_in_turn
  kill_server
  all_lose_their_leases
}
