#!/usr/bin/env bash
# Runs the cases of /cases in a guest, prints the verdict, and powers off. With a case as its argument, it
# runs only that case.
set -Eeuo pipefail
export PATH=/opt/oxetcd:/usr/sbin:/usr/bin:/applets
HERE=/tests/kubernetes/kubeadm
# shellcheck source=../kubernetes/kubeadm/checks.sh
. $HERE/checks.sh

if [ $# = 1 ]; then
  trap '[ $BASH_SUBSHELL != 0 ] || echo "${BASH_SOURCE[0]}:$LINENO: failed: $BASH_COMMAND" >&2' ERR
  ip link set lo up
  cd "$TMPDIR"
  # shellcheck source=/dev/null
  . "/tests/kernel/cases/${1%%/*}.sh" "${1#*/}"
  exit
fi

[ $$ = 1 ] || { echo "$0 must be the first process of a guest: use run.sh" >&2 && exit 2; }
# The groups are laid out as under systemd: no process is in the root, which delegates its controllers.
echo '+cpu +cpuset +io +memory +pids' >/sys/fs/cgroup/cgroup.subtree_control
mkdir /sys/fs/cgroup/init
echo $$ >/sys/fs/cgroup/init/cgroup.procs
ulimit -n 524288
say "$(uname -srvm), with $(nproc) CPUs"

failed=0
mapfile -t cases </cases
for name in "${cases[@]}"; do
  began=$SECONDS
  export LOGS=/logs/${name//[\/:]/-} TMPDIR=/tmp/case
  mkdir "$LOGS" $TMPDIR
  if timeout -s KILL "$CASE_SECONDS" unshare -n bash "$0" "$name" </dev/null &>"$LOGS/output.log"; then
    printf 'ok     %4d s  %s\n' $((SECONDS - began)) "$name"
  else
    printf 'FAILED %4d s  %s\n' $((SECONDS - began)) "$name"
    tail -n 30 "$LOGS/output.log" | cut -c1-400
    (cd $TMPDIR && find . -maxdepth 8 -name '*.log' -type f | tar -c -T - | tar -xo -C "$LOGS") 2>/dev/null || true
    failed=$((failed + 1))
  fi
  # This is the first process, so it ends all others.
  kill -KILL -1 2>/dev/null || true
  dmesg -c >"$LOGS/kernel.log"
  eventually rm -rf $TMPDIR
done
echo "verdict: $((${#cases[@]} - failed)) passed, $failed failed"
/busybox poweroff -f
