# shellcheck shell=bash
# memory/FILE/TEST: runs one test of the package `cluster`, with its limits in memory.max or memory.high.

# The test removes its cgroups, so what they were charged for is recorded meanwhile.
while sleep 10; do
  say sample
  grep -sE '^(anon|file|kernel|sock|anon_thp|high|max|oom_kill) ' /sys/fs/cgroup/oxetcd-test-*/memory.{stat,events} || true
done >"$LOGS/cgroups.log" &

OXETCD_BIN=/opt/oxetcd/oxetcd OXETCD_REFERENCE_ETCD=/opt/etcd/etcd OXETCD_MEMORY_LIMIT_FILE=memory.${1%%/*} \
  /opt/tests --ignored --nocapture --color=never --exact "${1#*/}" | tee result
grep -q '^test result: ok. 1 passed' result
