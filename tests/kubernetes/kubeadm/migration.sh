# shellcheck shell=bash
# The short form of one-node.sh: every block of the migration's runbook, and then the chart's essentials.

# shellcheck source=migration-steps.sh
. "$HERE/migration-steps.sh"

start_with_etcd
name_the_image
migrate
use_the_pod
roll_back
kill_and_take_over after-the-rollback before-the-rollback
finalize
all_blocks_ran migrate-kubeadm

start_addons
run_scenarios essentials
