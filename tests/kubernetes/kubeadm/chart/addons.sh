# shellcheck shell=bash
# What the chart needs from a cluster: Services, DNS, volumes and object storage. kube-proxy,
# CoreDNS and MinIO run as processes of node 0.

S3_ENDPOINT=http://192.0.2.10:9000
mc() { on 0 env "MC_HOST_s3=${S3_ENDPOINT/\/\////admin:admin-secret@}" mc --quiet "$@"; }

# daemon NAME COMMAND..: runs a command on node 0 until that is powered off.
daemon() { on 0 setsid --fork "${@:2}" </dev/null &>"$WORK/node0/var/log/$1.log"; }

start_addons() {
  # The zeros keep kube-proxy from writing kernel parameters. In the mode nftables, it has lost the
  # rules of Services that had Ready pods.
  daemon kube-proxy kube-proxy --kubeconfig /etc/kubernetes/admin.conf --proxy-mode iptables \
    --cluster-cidr 10.244.0.0/16 --oom-score-adj 0 --conntrack-max-per-core 0 \
    --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0

  # Many providers cache the cluster's names, so that a pod's former address is given out for a
  # while. Here, that is the case in the namespace of one scenario.
  cat >"$WORK/node0/etc/Corefile" <<END
. {
  errors
  cache 30 stale-dns.svc.cluster.local
  kubernetes cluster.local in-addr.arpa {
    kubeconfig /etc/kubernetes/admin.conf
    ttl 30
  }
}
END
  daemon coredns coredns -conf /etc/Corefile

  daemon minio env MINIO_ROOT_USER=admin MINIO_ROOT_PASSWORD=admin-secret MINIO_UPDATE=off \
    MINIO_BROWSER=off minio server --quiet --address "${S3_ENDPOINT#*//}" /srv/minio

  quietly kubectl 0 apply --validate=false -f - <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: local
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
  eventually on 0 curl -fsSk -m 5 https://kubernetes.default.svc.cluster.local/readyz
  eventually mc mb --ignore-existing s3/backups
}

# Replaces the volumes that claims have taken. No volume is used twice, and each looks like a new
# ext4 file system.
provide_volumes() {
  local count path
  count=$(kubectl 0 get pv -o json | jq '[.items[] | select(.spec.claimRef | not)] | length')
  [ "$count" -lt 20 ] || return 0
  for (( ; count < 20; count++)); do
    path=/srv/volumes/$(</proc/sys/kernel/random/uuid)
    install -d -m 700 "$WORK/node0$path/lost+found"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: ${path##*/}}
spec:
  storageClassName: local
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $path}
  nodeAffinity:
    required:
      nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]]
END
  done | quietly kubectl 0 create --validate=false -f -
}

remove_released_volumes() {
  local names name
  mapfile -t names < <(kubectl 0 get pv -o json |
    jq -r '.items[] | select(.status.phase == "Released").metadata.name')
  [ ${#names[@]} != 0 ] || return 0
  quietly kubectl 0 delete pv --wait=false --ignore-not-found "${names[@]}"
  for name in "${names[@]}"; do rm -rf "$WORK/node0/srv/volumes/${name:?}"; done
}
