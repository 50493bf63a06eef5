# shellcheck shell=bash
# The Helm chart's scenarios, on one node whose own store is oxetcd.

say "kubeadm init with oxetcd"
boot 0
follow 0 migrate-kubeadm 1
init "etcd: {local: {imageRepository: ${OXETCD_IMAGE%/*}, imageTag: ${OXETCD_IMAGE##*:}}}
$WITH_MUTATING_POLICIES
$WITHOUT_ELECTIONS"
start_addons
run_scenarios "${@:3}"
[ $# -gt 2 ] || all_blocks_ran helm
