# shellcheck shell=bash
# The part of manual.sh that runs the tasks for one member, and checks their results.
# shellcheck source=/dev/null

# Lease IDs and the hash and size of a snapshot differ between runs, and a slow renewal reports only
# the seconds that are left.
comparable() {
  sed -E 's/^lease [0-9a-f]{16}/lease ID/; s/TTL\(5[0-9]{2}\)/TTL(600)/
    /kB/s/ +[0-9a-f]{5,8} | +[0-9]+ kB / /g' "$1"
}
# printed BLOCK: the file `output` has what the page shows after the block.
printed() {
  local expected
  expected=$(comparable "${1/blocks/outputs}") &&
    diff <(echo "$expected") - <<<"$(comparable output)"
}

# follow PAGE [PATTERN]: runs the blocks whose heading matches, and compares their output with the
# page's. A watch is ended once it has printed that.
follow() {
  local block terminal
  for block in "$WORK/blocks/$1"/*; do
    [[ ${block##*/} =~ ${2:-.} ]] || continue
    say "$1: ${block##*/}"
    echo "$block" >>"$WORK/run"
    : >output
    if grep -qw watch "$block"; then
      setsid bash "$block" >>output &
      terminal=$!
      eventually printed "$block"
      kill -- "-$terminal"
      wait "$terminal" || true
    else
      . "$block" >>output
      printed "$block"
    fi
  done
}
new_member() {
  new_directory "$1"
  etcd 2>"$WORK/$1.log" &
  SINGLE=$!
  eventually etcdctl endpoint health
}
stop_member() {
  kill "$SINGLE"
  wait "$SINGLE" || true
}

export ETCDCTL_DIAL_TIMEOUT=30s ETCDCTL_COMMAND_TIMEOUT=30s

new_member keys
follow keys
same "$(bash "$(block keys 'etcdctl txn')" | xargs)" "FAILURE /app/colour green"
same "$(etcdctl get "" --prefix --keys-only)" /app/colour
for result in SUCCESS FAILURE; do
  prints $result etcdctl txn <<<$'create("KEY") = "0"\n\nput KEY 1\n\n'
done
stop_member

new_member curl
follow curl '-_(Write|Stream)_'
run etcdctl user add root:secret
run etcdctl auth enable
follow curl -_Log_in
stop_member

new_member compaction
follow compaction
value_is colour blue
ends 1 'required revision has been compacted' etcdctl get colour --rev 2
stop_member

new_member read-only-user
follow read-only-user '-_(Require|Grant)_'
viewer=(env ETCDCTL_USER=viewer:password etcdctl)
ends 1 'permission denied' "${viewer[@]}" put /app/colour blue
ends 1 'permission denied' "${viewer[@]}" del /app/colour
ends 1 'permission denied' "${viewer[@]}" get "" --prefix
follow read-only-user -_Read_access_
ends 1 'permission denied' "${viewer[@]}" put /other 1
run etcdctl role revoke-permission readonly "" --prefix
ends 1 'permission denied' "${viewer[@]}" get "" --prefix
unset ETCDCTL_USER
stop_member

# The client runs on node 0, which reaches this host at the page's address.
new_member remote-clients
run etcdctl put kept yes
ends 7 . on 0 curl -sS http://192.0.2.1:2379/version
stop_member
server=$(block remote-clients 'etcd --listen')
client=$(block remote-clients 'etcdctl put')
printf '%s\n' "$server" "$client" >>"$WORK/run"
bash -c "exec $(<"$server")" 2>>"$WORK/remote-clients.log" &
SINGLE=$!
eventually etcdctl endpoint health
value_is kept yes
on 0 bash -e "$client" >output
printed "$client"
stop_member

new_member snapshots
run etcdctl put colour red
follow snapshots
stop_member

new_member files
for name in default shop; do
  run etcdctl put /registry/namespaces/$name "{\"metadata\":{\"name\":\"$name\"}}"
done
run etcdctl put /registry/pods/shop/web '{"apiVersion":"v1","kind":"Pod","metadata":{"name":"web"}}'
run etcdctl put /shop/price 3
run etcdctl put /app/color blue
run etcdctl role add app
for file in snapshot monday; do run etcdctl snapshot save $file.db; done
for key in /registry/namespaces/shop /registry/pods/shop/web /shop/price; do run etcdctl del $key; done
run etcdctl snapshot save tuesday.db
echo '127.0.0.2 other' >>/etc/hosts
etcd --data-dir other --listen-peer-urls http://127.0.0.2:2380 \
  --listen-client-urls http://127.0.0.2:2379 --advertise-client-urls http://other:2379 2>"$WORK/other.log" &
other=$!
eventually etcdctl endpoint health --endpoints other:2379
. "$(blocks files)" >output </dev/null
for line in 'kind: Pod' '0 added, 2 removed, 0 changed' '+ /shop/price' 'pods  *1  restore'; do
  run grep -qx -- "$line" output
done
prints '^- name: app$' cat auth.yaml
prints '^blue$' etcdctl get /app/color --endpoints other:2379
kill $other
wait $other || true
stop_member
