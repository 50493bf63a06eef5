# shellcheck shell=bash
# kubeadm's commands, and checks of the cluster. Node 0 is the control plane endpoint.

MANIFEST=/etc/kubernetes/manifests/etcd.yaml
PKI=/etc/kubernetes/pki/etcd
TLS=(--cacert "$PKI/ca.crt" --cert "$PKI/server.crt" --key "$PKI/server.key")
# The cluster cannot be reached from outside its namespace, so its secrets can be constants.
TOKEN=abcdef.0123456789abcdef
CERTIFICATE_KEY=$(printf '%064d' 1)
# Without elections, these two components need no restart after each outage of etcd.
export WITHOUT_ELECTIONS="controllerManager: {extraArgs: [{name: leader-elect, value: 'false'}]}
scheduler: {extraArgs: [{name: leader-elect, value: 'false'}]}"

# node_settings N: prints what InitConfiguration and JoinConfiguration have in common.
node_settings() {
  cat <<END
nodeRegistration:
  name: node$1
  taints: []
  kubeletExtraArgs: [{name: oom-score-adj, value: "0"}]
  ignorePreflightErrors: [SystemVerification, NumCPU]
timeouts: {controlPlaneComponentHealthCheck: 10m, kubeletHealthCheck: 10m, kubernetesAPICall: 10m, etcdAPICall: 10m}
END
}

# configure_init SETTINGS: writes node 0's /root/kubeadm.yaml, with further fields of the ClusterConfiguration.
configure_init() {
  cat >"$WORK/node0/root/kubeadm.yaml" <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.10}
bootstrapTokens: [{token: $TOKEN}]
certificateKey: "$CERTIFICATE_KEY"
$(node_settings 0)
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $KUBERNETES
controlPlaneEndpoint: 192.0.2.10:6443
dns: {disabled: true}
proxy: {disabled: true}
$1
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
clusterDNS: [192.0.2.10]
failSwapOn: false
makeIPTablesUtilChains: false
maxOpenFiles: $(ulimit -Hn)
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 100Mi}
# Components exit while etcd is down, and would otherwise wait up to five minutes for their restart.
featureGates: {KubeletCrashLoopBackOffMax: true}
crashLoopBackOff: {maxContainerRestartPeriod: 10s}
END
}

# init SETTINGS: runs kubeadm init on node 0.
init() {
  configure_init "$1"
  quietly on 0 kubeadm init --config /root/kubeadm.yaml --upload-certs
}

# join N [SETTINGS]: makes node N a control plane node, with further fields of the JoinConfiguration.
join() {
  cat >"$WORK/node$1/root/kubeadm.yaml" <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
discovery: {bootstrapToken: {apiServerEndpoint: "192.0.2.10:6443", token: $TOKEN, unsafeSkipCAVerification: true}}
controlPlane: {localAPIEndpoint: {advertiseAddress: 192.0.2.1$1}, certificateKey: "$CERTIFICATE_KEY"}
$(node_settings "$1")
${2:-}
END
  quietly on "$1" kubeadm join --config /root/kubeadm.yaml
}

# These take the number of a node first. `in_pod` runs a command in its etcd pod.
kubectl() { on "$1" kubectl --kubeconfig /etc/kubernetes/admin.conf --server "https://192.0.2.1$1:6443" --request-timeout 20s "${@:2}"; }
in_pod() { kubectl "$1" -n kube-system exec "etcd-node$1" -- "${@:2}"; }
etcdctl() { on "$1" /opt/oxetcd/etcdctl "${TLS[@]}" --dial-timeout 60s --command-timeout 60s "${@:2}"; }
member_page() { on "$1" curl -fsS -m 20 "http://127.0.0.1:2381/$2"; }

api_is_ready() { eventually on "$1" curl -fsSk -m 20 https://127.0.0.1:6443/readyz; }
runs_etcd() { eventually prints '^etcd_server_version.*"3\.5\.' member_page "$1" metrics && api_is_ready "$1"; }
runs_oxetcd() { eventually prints '^oxetcd_' member_page "$1" metrics && api_is_ready "$1"; }
is_reversible() { eventually prints '^oxetcd_reversible\{release="3.5"\} 1$' member_page "$1" metrics; }
has_voters() { [ "$(etcdctl 0 member list | grep -c ', started, .*, false$')" = "$1" ]; }

# mirror_pod_is_current N: waits until the API server lists the pod of the manifest as ready.
mirror_pod_is_current() {
  local image
  image=$(sed -n 's/^ *image: //p' "$WORK/node$1$MANIFEST")
  eventually prints "^$image true\$" kubectl "$1" -n kube-system get pod "etcd-node$1" \
    -o 'jsonpath={.spec.containers[0].image} {.status.containerStatuses[0].ready}'
}

# write N NAME: creates a ConfigMap through the API server of node N. It can be repeated after a timeout.
write() {
  echo "{apiVersion: v1, kind: ConfigMap, metadata: {name: $2}, data: {color: blue}}" | sed '1i ---' >"$WORK/node$1/root/map.yaml"
  eventually kubectl "$1" apply --server-side --validate=false -f /root/map.yaml
}

# has N NAME..: the member of node N has these ConfigMaps. The API server is bypassed because of its cache.
has() {
  local name
  for name in "${@:2}"; do prints "/$name\$" etcdctl "$1" get --keys-only "/registry/configmaps/default/$name" || return; done
}
lacks() { prints '^$' etcdctl "$1" get --keys-only "/registry/configmaps/default/$2"; }
