#!/bin/bash
# Makes this data anew: make.sh PATH, the `oxetcd` of the release. It needs strace.
set -eu
oxetcd=$(realpath "$1")
cd "$(dirname "$0")"
work=$(mktemp -d)
pids=()
trap 'kill -9 "${pids[@]}" 2>/dev/null || true; rm -r "$work"' EXIT

peer() { echo "127.30.54.$1:25380"; }
client() { echo "http://127.30.54.$1:25379"; }
all="m1-0=http://$(peer 1),m2-0=http://$(peer 2),m3-0=http://$(peer 3)"

# serve N [WRAPPER...] becomes member N of the case in $dir, with $flag.
serve() {
    local i=$1
    shift
    exec "$@" "$oxetcd" server "$flag" --name "m$i-0" --data-dir "$dir/m$i-0" \
        --initial-cluster "$all" --listen-peer-urls "http://$(peer "$i")" \
        --initial-advertise-peer-urls "http://$(peer "$i")" --listen-client-urls "$(client "$i")" \
        --advertise-client-urls "$(client "$i")" 2>>"$work/log$i"
}

start() {
    for i in "$@"; do
        serve "$i" &
        pids[i]=$!
    done
}

# interrupt N CALL FILE runs member N until it is about to make this system call on this file.
interrupt() {
    (serve "$1" strace -f -o /dev/null -P "$dir/m$1-0/$3" -e "trace=/^$2" \
        -e "inject=/^$2:error=EIO:signal=KILL") || true
}

begin() {
    name=$1 flag=$2 dir=$work/$1
    mkdir -p "$dir"/m{1,2,3}-0
}

keep() {
    kill -9 "${pids[@]}"
    wait 2>/dev/null || true
    pids=()
    rm -rf "$name"
    # Nearly all of a segment of the log is room for more, and Git keeps no empty directory.
    find "$dir" -name '*.wal' -size +128k | while read -r file; do
        [ "$(tail -c +131073 "$file" | tr -d '\0' | wc -c)" = 0 ]
        truncate -s 128K "$file"
    done
    find "$dir" -path '*/wal/*.tmp' -delete
    find "$dir" -type d -empty -exec touch '{}/empty' ';'
    (cd "$work" && find "$name" -type f) | while read -r file; do
        mkdir -p "$(dirname "$file")"
        gzip -9n <"$work/$file" >"$file.gz"
    done
    for i in 1 2 3; do peer "$i"; done >"$name/peers"
}

begin founding-decided --auto-membership
start 2 3
interrupt 1 rename member.staged
keep

begin founding-swapped --auto-membership
start 2 3
interrupt 1 unlink oxetcd.swap
keep

begin joining --auto-membership
start 1 3
interrupt 2 rename member.staged
keep

begin healing --self-heal
start 1 2 3
until "$oxetcd" ctl --endpoints "$(client 3)" put key kept >/dev/null 2>&1; do sleep 0.2; done
kill "${pids[3]}"
wait "${pids[3]}" || true
unset 'pids[3]'
printf 'corrupt!%.0s' 1 2 3 4 | dd of="$(echo "$dir"/m3-0/member/wal/*.wal)" bs=1 seek=200 conv=notrunc status=none
interrupt 3 rename member.staged
keep
