#!/usr/bin/env bash
# minio.sh OXETCD_BINARY BIN_DIR
# Backs up three members to a real MinIO, with encryption and Object Lock, and compares restored clusters with the original.
# BIN_DIR has minio and mc (conda-forge's minio-server and minio-client). The members use the policy that the manual gives.
# Everything runs in a network namespace that has only `lo`. Needs unshare (as root, or with user namespaces), ip, python3 and jq.
# The last line is `PASS: ...` with exit code 0, or `FAIL: ...` with 1. A failure keeps the logs. TIME_SCALE=4 allows for a busy machine.
# shellcheck disable=SC2329 # The functions are called through `check` and `within`.
set -uo pipefail
[ $# = 2 ] || { echo "usage: $0 OXETCD_BINARY BIN_DIR"; exit 2; }
if [ -z "${MINIO_TEST_ISOLATED:-}" ]; then
  how=-n; [ "$(id -u)" = 0 ] || how=-rn
  # An empty environment keeps out this machine's credentials and proxies.
  exec unshare "$how" env -i PATH="$PATH" TMPDIR="${TMPDIR:-/tmp}" TIME_SCALE="${TIME_SCALE:-1}" MINIO_TEST_ISOLATED=1 bash "$0" "$@"
fi

OXETCD=$(readlink -f "$1") TOOLS=$(readlink -f "$2") HERE=$(dirname "$(readlink -f "$0")")
if ! { ip link set lo up && "$HERE/../install/cubic.sh"; }; then echo "FAIL: no network namespace"; exit 2; fi
MANUAL=$HERE/../../docs/operate/object-storage.md
KEY=$HERE/../../crates/recovery/object-storage/src/envelope/testdata/key.txt
WRONG_KEY=$(dirname "$KEY")/other.txt
URL='s3://backups/prod?endpoint=http://127.0.0.1:9001'    # through proxy.py
WORK=$(mktemp -d); cd "$WORK" || exit 2
export MC_HOST_admin=http://admin:admin-secret@127.0.0.1:9000 MC_HOST_member=http://member:member-secret@127.0.0.1:9000
export AWS_ACCESS_KEY_ID=member AWS_SECRET_ACCESS_KEY=member-secret AWS_EC2_METADATA_DISABLED=true
export ETCDCTL_ENDPOINTS=127.0.0.1:2010,127.0.0.1:2020,127.0.0.1:2030 ETCDCTL_COMMAND_TIMEOUT=$((30 * TIME_SCALE))s
export ETCDCTL_DIAL_TIMEOUT=$((30 * TIME_SCALE))s
declare -A PIDS
CHECKS=0

# stop NAME: kills the process, and fails if it had ended before.
stop() {
  local pid=${PIDS[$1]}
  unset "PIDS[$1]"
  kill -KILL "$pid" || return 1
  wait "$pid"
  [ $? = 137 ]
} 2>/dev/null
stop_all() { local name; for name in "${!PIDS[@]}"; do stop "$name"; done; }
trap stop_all EXIT
start() { local name=$1; shift; "$@" >>"$name.log" 2>&1 & PIDS[$name]=$!; }
check() {
  if ! "$1" >check.log 2>&1; then tail -20 check.log; echo "FAIL: $1; the logs are in $WORK"; exit 1; fi
  CHECKS=$((CHECKS + 1)); echo "ok [$SECONDS s] $1"
}
within() { local end=$((SECONDS + $1 * TIME_SCALE)); shift; until "$@"; do [ "$SECONDS" -lt "$end" ] || return 1; sleep 0.3; done; }
# fails_with TEXT COMMAND...
fails_with() { local text=$1 output; shift; output=$("$@" 2>&1); local code=$?; echo "$output"; [ "$code" != 0 ] && grep -qF "$text" <<<"$output"; }
as() { AWS_ACCESS_KEY_ID=$1 AWS_SECRET_ACCESS_KEY=$1-secret "${@:2}"; }
# with_fault NAME COMMAND...: proxy.py describes the faults.
with_fault() { echo "$1" >fault; "${@:2}"; local code=$?; : >fault; return "$code"; }
# struck FAULT..: the proxy has injected each of these.
struck() { local fault; for fault; do grep "injected: $fault\$" proxy.log || { echo "never injected: $fault"; return 1; }; done; }
mc() { "$TOOLS/mc" --config-dir mc --no-color "$@"; }
etcdctl() { "$OXETCD" ctl "$@"; }
restore() { "$OXETCD" utl restore --encryption-key "$KEY" "$@"; }
# member NAME PORT FLAGS...: the peer port is PORT + 1.
member() {
  start "$1" "$OXETCD" server --data-dir "$1.etcd" --listen-client-urls "http://127.0.0.1:$2" --advertise-client-urls "http://127.0.0.1:$2" \
    --listen-peer-urls "http://127.0.0.1:$(($2 + 1))" "${@:3}"
}
contents() { etcdctl get '' --prefix -w json | jq -ce '.kvs[]'; }
revision() { etcdctl get x -w json | jq -e .header.revision; }
put_file() { etcdctl put "$1" <"$2"; }
put_keys() { local number; for number in $(seq 10); do within 30 etcdctl put "/$1/$number" "$1 $number" || return 1; done; }
leader() { etcdctl endpoint status -w json | jq -r 'first(.[] | select(.Status.leader == .Status.header.member_id)).Endpoint' | grep .; }
# restores_to FILE FLAGS...: a member that is restored with these flags serves exactly the keys in FILE.
restores_to() {
  rm -rf restored.etcd && restore --data-dir restored.etcd "${@:2}" && member restored 2040 || return 1
  ETCDCTL_ENDPOINTS=127.0.0.1:2040 within 30 contents >restored.json
  stop restored
  [ -s "$1" ] && cmp "$1" restored.json
}
# user NAME JQ_FILTER: gives a user the manual's policy, changed by the filter.
user() {
  sed -n '/json s3-policy$/,/^}$/p' "$MANUAL" | tail -n +2 | jq -e "$2" >"$1.json" && mc admin policy create admin "$1" "$1.json" &&
    mc admin user add admin "$1" "$1-secret" && mc admin policy attach admin "$1" --user "$1"
}

minio_starts() {
  MINIO_ROOT_USER=admin MINIO_ROOT_PASSWORD=admin-secret MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CALLHOME_ENABLE=off HOME=$WORK \
    start minio "$TOOLS/minio" server --quiet --address 127.0.0.1:9000 --certs-dir certs minio
  : >fault; start proxy python3 "$HERE/proxy.py" 9001 9000
  # MinIO serves buckets before it has loaded its users.
  within 30 mc mb --ignore-existing --with-lock admin/backups && mc retention set --default compliance 1d admin/backups &&
    within 30 mc admin user list admin &&
    user member . && user blind '.Statement[].Action -= ["s3:GetObject"]'
}
three_members_start() {
  local number cluster=m1=http://127.0.0.1:2011,m2=http://127.0.0.1:2021,m3=http://127.0.0.1:2031
  sed -n 's/^# public key: //p' "$KEY" >key.pub
  for number in 1 2 3; do
    member "m$number" "20${number}0" --name "m$number" --initial-cluster "$cluster" --initial-advertise-peer-urls "http://127.0.0.1:20${number}1" \
      --backup-url "$URL" --backup-encryption-key key.pub
  done
  within 30 etcdctl endpoint health && within 30 etcdctl backup ls --from "$URL"
}
a_full_backup_is_uploaded_in_parts() {
  local number
  for number in $(seq 6); do head -c 1000000 /dev/urandom >large && within 30 put_file "/large/$number" large || return 1; done
  within 30 etcdctl backup now && grep -E '/db\?partNumber=2.* 200 ' proxy.log && grep -E '"PUT .* 400 ' proxy.log
}
full_backups_are_encrypted() {
  local objects object; objects=$(mc find admin/backups --name db) && [ -n "$objects" ] || return 1
  for object in $objects; do mc cat "$object" >contents && [ "$(head -c 21 contents)" = age-encryption.org/v1 ] || return 1; done
}
is_uploaded() { etcdctl backup status -w json | jq -e --argjson wanted "$1" 'any(.[]; (.revision | tonumber) >= $wanted)' | grep true; }
writes_continue_after_the_leader_is_killed() {
  put_keys before && within 30 contents >before.json && BEFORE_REVISION=$(within 30 revision) || return 1
  sleep 1; BEFORE_TIME=$(date -u +%Y-%m-%dT%H:%M:%S.%3NZ); sleep 1
  within 30 etcdctl del --prefix /before/ && within 30 is_uploaded "$(within 30 revision)" || return 1
  local leader; leader=$(within 30 leader) || return 1
  stop "m${leader: -2:1}" || return 1
  ETCDCTL_ENDPOINTS=$(tr , '\n' <<<"$ETCDCTL_ENDPOINTS" | grep -vF "$leader" | paste -sd,)
  within 30 etcdctl endpoint health && put_keys after && within 30 contents >latest.json && within 60 is_uploaded "$(within 30 revision)"
}
the_backup_is_verified() { etcdctl backup verify --from "$URL" --encryption-key "$KEY"; }
every_member_is_lost() { local name; for name in m1 m2 m3; do [ -z "${PIDS[$name]:-}" ] || stop "$name" || return 1; done; rm -r m?.etcd; }
the_latest_state_is_restored() { restores_to latest.json --from "$URL"; }
a_revision_is_restored() { restores_to before.json --from "$URL" --revision "$BEFORE_REVISION"; }
a_point_in_time_is_restored() { restores_to before.json --from "$URL" --at "$BEFORE_TIME"; }
a_restore_outlasts_an_unreliable_server() {
  local -x AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:9001/credentials
  with_fault unreliable restores_to latest.json --from "$URL&credentials=container&timeout=$((4 * TIME_SCALE))s" &&
    struck empty-page foreign-name stall cut-{1..6} throttling &&
    grep '/credentials .* 503 ' proxy.log && grep 'continuation-token=4' proxy.log && [ "$(grep -c '/db .* 206 ' proxy.log)" -ge 7 ]
}
an_incomplete_listing_fails_the_restore() {
  with_fault truncated fails_with 'the listing is incomplete' restore --from "$URL" --data-dir incomplete.etcd &&
    with_fault web-page fails_with 'is not a listing' restore --from "$URL" --data-dir incomplete.etcd && struck truncated web-page
}
a_restored_cluster_continues_the_backup() {
  local -x ETCDCTL_ENDPOINTS=127.0.0.1:2040
  restore --from "$URL" --data-dir successor.etcd --initial-cluster default=http://127.0.0.1:2011 \
    --initial-advertise-peer-urls http://127.0.0.1:2011 && member successor 2040 --backup-url "$URL" --backup-encryption-key key.pub &&
    put_keys restored && contents >latest.json && within 30 etcdctl backup now && within 30 etcdctl backup status --check &&
    stop successor && restores_to latest.json --from "$URL"
}
a_wrong_key_is_reported() { fails_with 'secret key' etcdctl backup verify --from "$URL" --encryption-key "$WRONG_KEY"; }
a_restore_without_read_permission_fails() { fails_with 'access denied' as blind restore --from "$URL" --data-dir denied.etcd; }
a_bucket_name_in_the_endpoint_is_reported() { fails_with 'endpoint= does not include it' as admin etcdctl backup ls --from "$URL/backups"; }
reports_denied_reads() { etcdctl backup status -w json | jq -r '.[].error' | grep 'access denied'; }
a_member_without_read_permission_reports_it() {
  local -x ETCDCTL_ENDPOINTS=127.0.0.1:2050
  as blind member blind 2050 --backup-url "${URL/prod/prod/blind}"
  within 60 reports_denied_reads && etcdctl put key value && sleep 1 && reports_denied_reads && stop blind
}
# The manual's procedure for objects that were deleted from a versioned bucket.
object_lock_outlasts_a_deletion() {
  sleep 1; local time; time=$(date -u +%Y-%m-%dT%H:%M:%SZ); sleep 1
  mc rm --recursive --force member/backups/prod/v1/ && ! restore --from "$URL" --data-dir deleted.etcd || return 1
  ! mc rm --recursive --force --versions admin/backups/prod/v1/ >/dev/null &&
    mc cp --quiet --recursive --rewind "$time" admin/backups/prod/ rewound/ >/dev/null && restores_to latest.json --from "file://$WORK/rewound"
}

check minio_starts
check three_members_start
check a_full_backup_is_uploaded_in_parts
check full_backups_are_encrypted
check writes_continue_after_the_leader_is_killed
check the_backup_is_verified
check every_member_is_lost
check the_latest_state_is_restored
check a_revision_is_restored
check a_point_in_time_is_restored
check a_restore_outlasts_an_unreliable_server
check an_incomplete_listing_fails_the_restore
check a_restored_cluster_continues_the_backup
check a_wrong_key_is_reported
check a_restore_without_read_permission_fails
check a_bucket_name_in_the_endpoint_is_reported
check object_lock_outlasts_a_deletion
check a_member_without_read_permission_reports_it
stop_all
rm -rf "$WORK"
echo "PASS: $CHECKS checks against MinIO in $SECONDS s"
