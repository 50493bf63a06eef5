# shellcheck shell=bash
# The life of a cluster with one node: it goes from etcd 3.5 to oxetcd and back in three ways, and then finalizes.
# The Helm chart's first scenario then uses the same node.

RUNBOOK=docs/start/migrate-kubeadm.md

start_with_etcd() {
  say "kubeadm init with etcd 3.5"
  boot 0
  init "etcd: {local: {imageTag: ${ETCD_IMAGE##*:}}}
$WITHOUT_ELECTIONS"
  follow 0 migrate-kubeadm 1
  follow 0 kubeadm 'Copy the tools'
  follow 0 migrate-kubeadm 2
  write 0 by-etcd
}

fail_an_upgrade() {
  say "kubeadm upgrade fails after oxetcd has taken over, and rolls back"
  # The API server connects to 127.0.0.1, where this member does not listen.
  {
    example $RUNBOOK imageTag
    echo '    extraArgs: [{name: listen-client-urls, value: "https://192.0.2.10:2379"}]'
  } | will_enter
  follow 0 migrate-kubeadm 4
  cat >"$WORK/node0/root/upgrade.yaml" <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: UpgradeConfiguration
apply:
  kubernetesVersion: $KUBERNETES
  forceUpgrade: true
  ignorePreflightErrors: [SystemVerification, CreateJob, CoreDNSUnsupportedPlugins, CoreDNSMigration]
timeouts: {upgradeManifests: 20s}
END
  mirror_pod_is_current 0
  eventually kubectl 0 -n kube-system get pod kube-{apiserver,controller-manager,scheduler}-node0
  eventually kubectl 0 wait --for condition=Ready --timeout 0 node node0
  # A shell stays between nsenter and kubeadm, because nsenter stops itself when its child is stopped.
  on 0 sh -c 'kubeadm upgrade apply --config upgrade.yaml & echo $! >upgrade.pid && wait $!' &>"$WORK/node0/var/log/upgrade.log" &
  local upgrade=$! pid
  eventually grep -q 'image: localhost/oxetcd' "$WORK/node0$MANIFEST"
  # kubeadm is paused, so that its timeout cannot take effect before oxetcd has accepted a write.
  pid=$(<"$WORK/node0/root/upgrade.pid")
  on 0 kill -STOP "$pid"
  diff <(flag_names "$WORK/node0$MANIFEST") <(flag_names "$SOURCE/packaging/kubeadm-etcd.yaml")
  is_reversible 0
  eventually etcdctl 0 --endpoints 192.0.2.10:2379 put during-the-upgrade yes
  on 0 kill -CONT "$pid"
  if wait $upgrade; then echo "the upgrade succeeded" >&2 && return 1; fi
  prints 'Failed to upgrade etcd' cat "$WORK/node0/var/log/upgrade.log"
  runs_etcd 0
  has 0 by-etcd
  prints '^yes$' etcdctl 0 get during-the-upgrade
}
flag_names() { sed -nE 's/^ +- (--[a-z-]+)=.*/\1/p' "$1" | sort; }

migrate() {
  say "migrate by the runbook"
  follow 0 migrate-kubeadm 3
  runs_oxetcd 0
  is_reversible 0
}

use_the_pod() {
  say "the commands of tutorials, through kubectl exec"
  write 0 by-oxetcd
  mirror_pod_is_current 0
  eventually prints '^/registry/configmaps/default/by-etcd$' in_pod 0 sh -c "ETCDCTL_API=3 etcdctl ${TLS[*]} get / --prefix --keys-only"
  eventually prints 'color: blue' in_pod 0 etcdctl "${TLS[@]}" get /registry/configmaps/default/by-oxetcd --decode
  eventually prints 'started .* node0 ' in_pod 0 etcdctl "${TLS[@]}" member list -w table

  say "in the image's shell on a terminal, every form of a command has kubeadm's certificates"
  eventually shell_lists_members

  say "kubeadm certs renew takes effect without a restart"
  quietly on 0 kubeadm certs renew etcd-server
  eventually on 0 sh -c "openssl s_client -connect 127.0.0.1:2379 </dev/null | openssl x509 | cmp - $PKI/server.crt"
}

shell_lists_members() {
  local output lines=('member list' 'etcdctl member list' 'ETCDCTL_API=3 etcdctl member list | grep started' "etcdctl ${TLS[*]} member list")
  output=$(printf '%s\n' "${lines[@]}" exit | on 0 timeout 120 script -qec \
    'kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system exec -it etcd-node0 -- sh -c "TERM=dumb exec sh"' /dev/null)
  echo "$output"
  [ "$(grep -c ', started, node0,' <<<"$output")" = ${#lines[@]} ]
}

# reboot_with IMAGE: kills all processes of the node, and starts it with only etcd's image changed.
reboot_with() {
  power_off 0
  sed -i "s|image: .*|image: $1|" "$WORK/node0$MANIFEST"
  boot 0
}

kill_and_swap_back() {
  say "all processes are killed, and the node returns with etcd's image"
  write 0 before-the-kill
  reboot_with "$ETCD_IMAGE"
  runs_etcd 0
  has 0 by-etcd by-oxetcd before-the-kill
}

# kill_and_take_over NAME: etcd stores a ConfigMap of that name just before it is killed.
kill_and_take_over() {
  say "all processes are killed, and the node returns with oxetcd's image"
  write 0 "$1"
  reboot_with "$OXETCD_IMAGE"
  runs_oxetcd 0
  is_reversible 0
  has 0 by-etcd by-oxetcd before-the-kill "$1"
}

roll_back() {
  say "roll back by the runbook"
  write 0 before-the-rollback
  follow 0 migrate-kubeadm 'Roll back'
  runs_etcd 0
  has 0 before-the-rollback
}

finalize() {
  say "finalize the migration"
  follow 0 migrate-kubeadm Finalize
  eventually test ! -e "$WORK/node0/var/lib/etcd/member/snap/oxetcd"
  eventually prints '^etcd_cluster_version.*"3\.7.*1$' member_page 0 metrics
  eventually prints '^healthy' etcdctl 0 doctor

  say "the runbook's rollback now leaves the pod alone"
  cp "$WORK/node0$MANIFEST" "$WORK/manifest.yaml"
  if follow 0 migrate-kubeadm 'Roll back' 2>/dev/null; then echo "the rollback succeeded" >&2 && return 1; fi
  prints 'beefc0de' cat "$WORK/output"
  cmp "$WORK/node0$MANIFEST" "$WORK/manifest.yaml"
}

start_with_etcd
fail_an_upgrade
migrate
use_the_pod
kill_and_swap_back
kill_and_take_over after-the-swap
roll_back
kill_and_take_over after-the-rollback
finalize
all_blocks_ran migrate-kubeadm

start_addons
run_scenarios essentials
