# The life of kubeadm's etcd, with only the image exchanged. The real kubeadm writes certificates and
# manifests. This script is the kubelet, and makes the calls of join, upgrade and reset by etcdctl.
. tests/install/lib.sh
nodes 3
unpack_image
pki=/etc/kubernetes/pki/etcd
tls="--cacert $pki/ca.crt --cert $pki/healthcheck-client.crt --key $pki/healthcheck-client.key"
inside() { echo env -i "${IMAGE_ENV[@]}" "$UNSHARE" --root="node$1"; }
exec_in() { on "$1" $(inside "$1") "${@:2}"; }
ctl() { exec_in "$1" etcdctl $tls "${@:2}"; }
adm() { run on "$1" kubeadm --rootfs "$WORK/node$1" "${@:2}" --config /kubeadm.yaml &>>kubeadm.log; }

# prepare N [EXTRA_ARGS]: has kubeadm write the certificates and the static pod of a node.
prepare() {
  cat >"node$1/kubeadm.yaml" <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1$1}
nodeRegistration: {name: node$1, criSocket: "unix:///none.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $KUBERNETES
etcd:
  local: {imageRepository: "${IMAGE%/etcd:*}", imageTag: ${IMAGE##*:}, extraArgs: [${2:-}]}
END
  for name in ca server peer healthcheck-client; do adm "$1" init phase certs etcd-$name; done
  adm "$1" init phase etcd local
  json_of_yaml <"node$1/etc/kubernetes/manifests/etcd.yaml" | jq '.[0]' >"pod$1.json"
  same "$(jq -r '.spec.containers[0].image' "pod$1.json")" "$IMAGE"
}
command_of() { jq -r '.spec.containers[0].command[]' "pod$1.json"; }
start_pod() { start "$1" $(inside "$1") $(command_of "$1"); }
# Starts the pod with the real etcd, less the flags that 3.5 has under other names.
start_old_pod() {
  start "$1" "$REAL_ETCD" $(command_of "$1" | sed -E "1d; /feature-gates|watch-progress/d; s|=/|=$WORK/node$1/|")
}
ready() { for kind in startup liveness readiness; do eventually probe "$1" $kind "pod$1.json"; done; }
id_of() { ctl 0 member list | grep -F "https://192.0.2.1$1:2380" | cut -d, -f1; }
KUBERNETES=$(kubeadm version -o short | grep -oE '^v[0-9.]+')
OLD=$("$REAL_ETCD" --version | sed -n 's/^etcd Version: //p')
for n in 0 1 2; do container node$n; done

say "init, by kubeadm $KUBERNETES"
prepare 0
start_pod 0
ready 0
run ctl 0 put /registry/pods/default/a one
flags() { sed -nE 's/^ +- (--[a-z-]+)=.*/\1/p' "$1" | sort; }
diff <(flags node0/etc/kubernetes/manifests/etcd.yaml) <(flags "$SOURCE/packaging/kubeadm-etcd.yaml")

say "the lines of tutorials: kubectl exec etcd-node0 -- ..."
prints '^/registry/pods/default/a$' exec_in 0 sh -c "ETCDCTL_API=3 etcdctl $tls get / --prefix --keys-only"
prints 'started .* node0 ' exec_in 0 sh -c "ETCDCTL_API=3 ETCDCTL_CACERT=$pki/ca.crt ETCDCTL_CERT=$pki/server.crt \
ETCDCTL_KEY=$pki/server.key etcdctl --endpoints=https://127.0.0.1:2379 member list -w table"
prints 'TOTAL KEYS' exec_in 0 sh -c "etcdctl $tls snapshot save /tmp/a.db && etcdutl snapshot status /tmp/a.db -w table"

cluster=node0=https://192.0.2.10:2380
for n in 1 2; do
  say "join: node$n is added as a learner, starts, and is promoted"
  mkdir -p node$n$pki && cp node0$pki/ca.* node$n$pki
  cluster+=,node$n=https://192.0.2.1$n:2380
  prepare $n "{name: initial-cluster, value: '$cluster'}, {name: initial-cluster-state, value: existing}"
  eventually ctl 0 member add node$n --learner --peer-urls=https://192.0.2.1$n:2380 >/dev/null
  ends 1 'can only promote a learner member which is in sync' ctl 0 member promote "$(id_of $n)"
  start_pod $n
  eventually ctl 0 member promote "$(id_of $n)"
  ready $n
  eventually ctl $n endpoint status --cluster
  prints '^one$' ctl $n get /registry/pods/default/a
done

say "certs renew: the new certificate is served without a restart"
adm 0 certs renew etcd-server
serves_renewed() {
  { openssl s_client -connect 192.0.2.10:2379 </dev/null || true; } | openssl x509 | cmp - node0$pki/server.crt
}
eventually serves_renewed

say "reset: each node removes itself, but for the last"
for n in 2 1; do
  eventually ctl $n member remove "$(id_of $n)" --endpoints=https://192.0.2.10:2379
  stop $n
done
same "$(eventually ctl 0 member list | wc -l)" 1
stop 0
data=node0/var/lib/etcd
rm -r $data/member

upgrade() {
  stop 0
  start_pod 0
  ready 0
  prints ", $VERSION, " ctl 0 endpoint status
  prints '^etcd$' ctl 0 get written-by
}
roll_back() {
  start_old_pod 0
  ready 0
  prints ", $OLD, " ctl 0 endpoint status
  prints "^$1$" ctl 0 get written-by
}
say "upgrade from etcd $OLD: the data dir is copied aside, the manifest replaced"
start_old_pod 0
eventually ctl 0 put written-by etcd
run cp -r $data backup
upgrade

say "rollback to that copy"
stop 0
rm -r $data/member && cp -r backup/member $data
roll_back etcd

say "upgrade again, and back with all that was written since"
upgrade
run ctl 0 put written-by oxetcd
stop 0
run exec_in 0 etcdutl export --data-dir /var/lib/etcd --target-version "${OLD%.*}"
roll_back oxetcd
