#!/usr/bin/env bash
# delete-markers.sh OXETCD_BINARY BIN_DIR [MARKERS]
# Measures MinIO's CPU time for a member's backup and for a restore, in a versioned bucket with many deleted segments.
# BIN_DIR has minio and mc. The default number of delete markers is that of a week, which needs about 2 GB of memory.
# Run it with .ci/isolate, because it uses fixed ports and mounts a tmpfs.
# shellcheck disable=SC2329 # The functions are called through `await` and `measure`.
set -euo pipefail
OXETCD=$(readlink -f "$1") TOOLS=$(readlink -f "$2") MARKERS=${3:-1270000}
URL='s3://backups/prod?endpoint=http://127.0.0.1:9000'
export AWS_ACCESS_KEY_ID=admin AWS_SECRET_ACCESS_KEY=admin-secret MC_HOST_admin=http://admin:admin-secret@127.0.0.1:9000
export MINIO_ROOT_USER=admin MINIO_ROOT_PASSWORD=admin-secret MINIO_UPDATE=off MINIO_BROWSER=off MINIO_CALLHOME_ENABLE=off
# MinIO's own scan of all objects would count as well.
export MINIO_SCANNER_SPEED=slowest ETCDCTL_COMMAND_TIMEOUT=60s

WORK=$(mktemp -d)
mount -t tmpfs -o nr_inodes=0 tmpfs "$WORK"
cd "$WORK"
trap 'jobs -p | xargs -r kill -KILL; umount --lazy "$WORK"; rmdir "$WORK"' EXIT

mc() { "$TOOLS/mc" --config-dir mc "$@"; }
await() { local end=$((SECONDS + 700)); until "$@" >await.log 2>&1; do [ $SECONDS -lt $end ] || { cat await.log; return 1; }; sleep 0.5; done; }
start_member() { "$OXETCD" server --data-dir member.etcd --backup-url "$URL" 2>>member.log & MEMBER=$!; }
put() { "$OXETCD" ctl put key "$SECONDS" >/dev/null; }
write_for() { local end=$((SECONDS + $1)); while [ $SECONDS -lt $end ]; do put; sleep 0.3; done; }
revision() { "$OXETCD" ctl get key -w json | jq .header.revision; }
has_reached() { "$OXETCD" ctl backup status -w json | jq -e --argjson wanted "$1" 'any(.[]; (.revision | tonumber) >= $wanted)'; }
catch_up() { await put && await has_reached "$(revision)"; }
has_final_segment() { put && mc find admin/backups --path '*/log/*' --larger 60MiB | grep .; }
restore() { "$OXETCD" utl restore --from "$URL" --data-dir restored.etcd 2>&1 | tail -3; }
cpu_ticks() { awk '{ print $14 + $15 }' "/proc/$MINIO/stat"; }
measure() {
  local ticks start=$SECONDS; ticks=$(cpu_ticks)
  "${@:2}"
  echo "$1: $((SECONDS - start)) s, and $((($(cpu_ticks) - ticks) * 1000 / $(getconf CLK_TCK))) ms of MinIO's CPU time"
}

# Copies a real delete marker to other names among the oldest segments.
add_markers() {
  local key; key=$(mc ls --recursive --versions --json admin/backups | jq -rs 'map(select(.isDeleteMarker and (.key | test("/log/"))))[0].key')
  python3 - "minio/backups/$key" "$MARKERS" <<'END'
import os, sys
for number in range(int(sys.argv[2])):
    name = f"{sys.argv[1][:-12]}{number:012x}"
    os.mkdir(name)
    os.link(f"{sys.argv[1]}/xl.meta", f"{name}/xl.meta")
END
}

HOME=$WORK "$TOOLS/minio" server --quiet --address 127.0.0.1:9000 --certs-dir certs minio >minio.log 2>&1 & MINIO=$!
await mc mb --ignore-existing --with-versioning admin/backups
start_member
catch_up
write_for 15
# This much data makes a merged segment final, which otherwise takes 20 minutes.
for _ in $(seq 70); do head -c 1000000 /dev/urandom | "$OXETCD" ctl put large >/dev/null; done
await has_final_segment
write_for 15
measure "a minute of writes, without the markers" write_for 60

add_markers
measure "a minute of writes, with $MARKERS markers" write_for 60
"$OXETCD" ctl backup status
kill "$MEMBER"; wait "$MEMBER" || true
measure "a restore" restore
start_member
measure "a start, until a new write can be restored" catch_up
