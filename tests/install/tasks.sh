# shellcheck shell=bash
# The part of manual.sh that runs the pages in docs/tasks, and checks their results.
# shellcheck source=/dev/null

# Lease IDs differ between runs, and a slow renewal reports only the seconds that are left.
comparable() { sed -E 's/^lease [0-9a-f]{16}/lease ID/; s/TTL\(5[0-9]{2}\)/TTL(600)/' "$1"; }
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

# voters_are N..: the members are exactly the voters at 127.0.0.N, and each has the data.
voters_are() {
  local n
  for n; do
    same "$(ETCDCTL_ENDPOINTS=127.0.0.$n:2379 eventually etcdctl get kept --print-value-only)" yes
  done
  same "$(eventually etcdctl member list | cut -d' ' -f2,4- | sort)" \
    "$(for n; do echo "started, http://127.0.0.$n:2380, http://127.0.0.$n:2379, false"; done)"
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

new_directory members
. "$(blocks members -_Start_)"
eventually etcdctl put kept yes
. "$(blocks members -_Add_)"
voters_are 21 22 23 24
. "$(blocks members -_Remove_)"
voters_are 21 22 23
prints 'permanently removed' cat m4.log

replaced=$(eventually id_of 127.0.0.23)
. "$(blocks members -_Replace_)"
voters_are 21 22 23
run test "$(eventually id_of 127.0.0.23)" != "$replaced"

moved=$(eventually id_of 127.0.0.22)
. "$(blocks members -_Move_)"
voters_are 21 23 25
same "$(eventually id_of 127.0.0.25)" "$moved"
. "$(blocks members -_Clean_)"
unset "${!ETCDCTL_@}"
