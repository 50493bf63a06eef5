# shellcheck shell=bash
# The commands of docs/start/containers.md, and what the page says about them.

# block N: runs the page's Nth block of commands.
block() {
  local blocks=("$WORK"/blocks/containers/*)
  echo "${blocks[$1 - 1]}" >>"$WORK/run"
  timeout "$PATIENCE_SECONDS" bash -ex "${blocks[$1 - 1]}"
}

value_is() { prints "^$3\$" etcdctl --endpoints "127.0.0.1:$1" get "$2" --print-value-only; }
member_id() { etcdctl member list | awk -F ', ' -v name="$1" '$3 == name { print $1 }'; }
address_of() { docker inspect "oxetcd-$1-1" | jq -r '.[].NetworkSettings.Networks[].IPAddress'; }
published_on() { [ "$(ss -Hltn | awk '$4 ~ /2379$/ { print $4 }' | sort | xargs)" = "$*" ]; }

has_three_voters() {
  etcdctl member list | cut -d, -f2,3,6 | sort | diff <(printf ' started, %s, false\n' m{1,2,3}) -
}

# Every member accepts a write, and has the first one.
cluster_is_whole() {
  local port
  for port in 2379 22379 32379; do
    eventually etcdctl --endpoints 127.0.0.1:$port put written now
    value_is $port greeting hello
  done
  eventually has_three_voters
}

# Docker gives a container the lowest free address.
swap_addresses() {
  local low=m2 high=m3 address
  if ! printf '%s\n' "$(address_of m2)" "$(address_of m3)" | sort --version-sort --check=quiet; then
    low=m3
    high=m2
  fi
  address=$(address_of $low)
  quietly docker compose kill m2 m3
  quietly docker compose start $high
  quietly docker compose start $low
  [ "$(address_of $high)" = "$address" ]
}

check_one_member() {
  say "one member"
  block 2
  prints '^OK$' block 3
  published_on 127.0.0.1:2379
  block 4
  say "a new container finds the data in the volume"
  examples/docker/run.sh
  eventually value_is 2379 greeting hello
  block 4
}

check_three_members() {
  local members address id
  say "three members"
  cd examples/docker || return
  trap 'docker compose logs &>"$LOG/compose.log"' EXIT
  prints 'http://m3:2379' block 5
  prints '^hello$' block 6
  published_on 127.0.0.1:{22379,2379,32379}
  cluster_is_whole
  members=$(etcdctl member list)

  say "restart"
  quietly docker compose restart
  cluster_is_whole

  say "down and up, with new addresses"
  address=$(address_of m1)
  quietly docker compose down
  quietly docker network create occupied --subnet "${address%.*.*}.0.0/16"
  quietly docker compose up --wait
  [ "$(address_of m1)" != "$address" ]
  cluster_is_whole
  [ "$(etcdctl member list)" = "$members" ]

  say "m2 and m3 are killed, and return at each other's address"
  swap_addresses
  cluster_is_whole

  say "the health check fails without a quorum"
  quietly docker compose stop m2 m3
  eventually prints unhealthy docker compose ps m1
  quietly docker compose start
  eventually docker compose up --wait

  say "m3 loses its volume"
  id=$(member_id m3)
  quietly block 7
  cluster_is_whole
  [ "$(member_id m3)" != "$id" ]

  say "the founder loses its volume"
  quietly docker compose down m1 --volumes
  quietly docker compose up --wait
  cluster_is_whole
}

# The Python program knows only m1, so it depends on that member's return.
check_workers_on_three_members() {
  local member
  say "the workers follow a rolling restart"
  start_in_turn
  for member in m1 m2 m3; do
    quietly docker compose stop $member
    quietly etcdctl --endpoints 127.0.0.1:2379,127.0.0.1:22379 put /workers/$member x
    quietly docker compose up --wait
    all_print "PUT /workers/$member"
  done
}

# Any member may carry a worker's renewals. Only the programs that know all members can survive this.
check_workers_with_a_silent_member() {
  local member others=127.0.0.1:22379
  # shellcheck disable=SC2034 # all_print reads it.
  local WORKERS=(alice carol)
  say "the workers keep their leases while a member is silent"
  kill "${PID[bob]}"
  all_print "DELETE /workers/bob"
  for member in m1 m2 m3; do
    quietly docker compose pause $member
    sleep $((TTL + 5))
    quietly etcdctl --endpoints $others put /workers/$member x
    all_print "PUT /workers/$member"
    quietly docker compose unpause $member
    cluster_is_whole
    others=127.0.0.1:2379
  done
}

check_containers() {
  start_engine
  prints 'localhost/oxetcd/etcd:3.7.1-0' block 1
  check_one_member
  check_three_members
  check_workers_on_three_members
  check_workers_with_a_silent_member

  say "down --volumes deletes the data"
  quietly docker compose down --volumes
  quietly docker compose up --wait
  prints '^"Count" : 0$' etcdctl get greeting -w fields

  say "every block was run"
  diff <(printf '%s\n' "$WORK"/blocks/containers/*) <(sort -u "$WORK/run")
}
