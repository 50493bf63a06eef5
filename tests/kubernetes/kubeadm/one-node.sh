# shellcheck shell=bash
# The life of a cluster with one node: it goes from etcd 3.5 to oxetcd and back in three ways, and then finalizes.

# shellcheck source=migration-steps.sh
. "$HERE/migration-steps.sh"

start_with_etcd
fail_an_upgrade
migrate
use_the_pod
kill_and_swap_back
kill_and_take_over after-the-swap before-the-kill
roll_back
kill_and_take_over after-the-rollback before-the-kill
finalize
all_blocks_ran migrate-kubeadm
