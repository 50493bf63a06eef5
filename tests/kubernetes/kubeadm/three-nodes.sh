# shellcheck shell=bash
# The life of a cluster with three control plane nodes that is created with oxetcd.

create() {
  local n
  say "kubeadm init with oxetcd, and two joins"
  for n in 0 1 2; do
    boot $n
    follow $n migrate-kubeadm 1
    follow $n kubeadm 'Copy the tools'
    follow $n kubeadm 'Mount the backup'
  done
  init "etcd:
  local:
$(example docs/start/migrate-kubeadm.md imageTag)
$(example packaging/README.md ETCD_REVERSIBLE_TO | sed -n '/extraEnvs/,$p')"
  for n in 1 2; do
    join $n
    runs_oxetcd $n
  done
  eventually has_voters 3
  write 2 by-oxetcd
}

roll_back_and_migrate() {
  local n
  say "roll back nodes that never ran etcd"
  for n in 2 1 0; do
    is_reversible $n
    follow $n migrate-kubeadm 'Roll back'
    runs_etcd $n
    has $n by-oxetcd
  done
  write 1 by-etcd

  say "migrate by the runbook"
  for n in 2 1 0; do
    follow $n migrate-kubeadm 3
    runs_oxetcd $n
    has $n by-oxetcd by-etcd
  done
  eventually hashes_are_equal
}

hashes_are_equal() {
  local revision hashes
  revision=$(etcdctl 0 get none -w fields | sed -n 's/^"Revision" : //p')
  hashes=$(etcdctl 0 endpoint hashkv --cluster --rev "$revision") && [ "$(cut -d, -f2 <<<"$hashes" | uniq -c | awk '{print $1}')" = 3 ]
}

upgrade_with_backup() {
  local n image=${OXETCD_IMAGE%-0}
  say "kubeadm upgrades to the next revision of the image, and enables the backup"
  {
    example docs/start/migrate-kubeadm.md imageTag | sed 's/3.7.1-0/3.7.1-1/'
    example docs/operate/kubeadm.md ETCD_BACKUP_URL
  } | will_enter
  follow 0 kubeadm 'Edit the configuration'
  for n in 0 1 2; do
    quietly on $n ctr -n k8s.io images tag "$image-0" "$image-1"
    mirror_pod_is_current $n
    follow $n kubeadm 'Apply the settings'
    prints "image: $image-1" cat "$WORK/node$n$MANIFEST"
    runs_oxetcd $n
  done
  follow 0 kubeadm 'Check the backup'
  prints . ls "$WORK/backup/first"
}

reset_and_join() {
  say "kubeadm reset, and a second join"
  quietly on 2 kubeadm reset --force
  eventually has_voters 2
  eventually kubectl 0 delete node node2 --ignore-not-found
  join 2 'patches: {directory: /etc/kubernetes/patches}'
  runs_oxetcd 2
  is_reversible 2
  eventually has_voters 3
  eventually etcdctl 0 backup status --cluster --check
}

repair() {
  say "rebuild the backend of one member"
  follow 2 kubeadm 'Repair a corrupt'
  runs_oxetcd 2
  eventually hashes_are_equal
}

recover() {
  local n
  say "two nodes are lost, and the third recovers"
  power_off 1
  write 0 before-the-loss
  power_off 2
  follow 0 kubeadm 'Recover from'
  runs_oxetcd 0
  has 0 by-etcd before-the-loss
  write 0 after-the-recovery

  for n in 1 2; do
    say "node$n returns, and is added again"
    boot $n
    eventually test -e "$WORK/node$n/var/lib/etcd/member/oxetcd.superseded"
    follow $n kubeadm 'Add a returning'
    follow 0 kubeadm 'Promote'
    eventually has_voters $((n + 1))
    runs_oxetcd $n
    has $n after-the-recovery
  done
}

restore() {
  local n printed
  say "restore the continuous backup"
  write 0 before-the-restore
  follow 0 kubeadm 'Check the backup'
  for n in 2 1 0; do follow $n kubeadm 'Stop all'; done
  follow 0 kubeadm 'From the continuous'
  printed=$(<"$WORK/output")
  for n in 1 2; do
    quietly on $n sh -c "/opt/oxetcd/$(grep -oE "etcdutl restore .*--name[ =]node$n.*" <<<"$printed")"
  done
  for n in 0 1 2; do follow $n kubeadm 'Start all'; done
  for n in 0 1 2; do
    runs_oxetcd $n
    has $n by-oxetcd before-the-restore
  done
  follow 0 kubeadm 'Check the backup'
  write 1 after-the-restore
  eventually hashes_are_equal
}

restore_a_snapshot() {
  say "restore a snapshot as a cluster with one node"
  follow 0 kubeadm 'Save a snapshot'
  write 0 after-the-snapshot
  power_off 1
  power_off 2
  follow 0 kubeadm 'Stop all'
  follow 0 kubeadm 'From a snapshot'
  # The page must start above every revision that controllers have seen, which only this form does.
  grep -q 'other members with --start-revision' "$WORK/output"
  follow 0 kubeadm 'Start all'
  runs_oxetcd 0
  has 0 by-etcd by-oxetcd after-the-restore
  lacks 0 after-the-snapshot
  follow 0 kubeadm 'Continue the backup'
  write 0 after-the-second-restore
}

create
roll_back_and_migrate
upgrade_with_backup
reset_and_join
repair
recover
restore
restore_a_snapshot
all_blocks_ran kubeadm
