# The Helm chart is valid for Kubernetes, and the pods that it describes form a cluster.
# This script is their kubelet: it runs the rendered command in the image, and asks the probes.
. tests/install/lib.sh
chart=$(echo "$DIST"/oxetcd-*.tgz)
render() { helm template shop "$chart" --namespace prod "$@"; }
secure=tlsSecret=tls,backup.url=file:///tmp/bucket,backup.encryptionSecret=age

say "templates"
prints ' 0 chart.s. failed' helm lint --strict "$chart"
render >default.yaml
render --set $secure,members=5,storage.className=fast,backup.credentialsSecret=s3,pod.nodeSelector.disk=ssd \
  --set 'flags={--auto-compaction-retention=1h}' >full.yaml
run kubernetes-validate --strict default.yaml full.yaml
render --set pod.nodeSelektor.disk=ssd >misspelt.yaml
ends 1 nodeSelektor kubernetes-validate --strict misspelt.yaml
ends 1 members render --set members=0
ends 1 replicas render --set replicas=3

nodes 4
unpack_image
domain=shop-etcd-peers.prod.svc.cluster.local
certificate tls "$(echo DNS:shop-etcd-{0..3}.$domain | tr ' ' ,)"
mkdir -p secrets/{tls,age}
install -m 644 tls.crt tls.key ca.crt secrets/tls
echo age17qasrl0s0c4xh4s2pva7dyuqy8pnhyrxzqkw6pccf7cfldkd45asmj4j7k >secrets/age/key
apply() {
  render --set "$1" | json_of_yaml >objects.json
  jq '.[] | select(.kind == "StatefulSet").spec.template' objects.json >pod.json
  jq -r --arg name "$(jq -r '.spec.containers[0].envFrom[0].configMapRef.name' pod.json)" \
    '.[] | select(.metadata.name == $name).data | to_entries[] | "\(.key)=\(.value)"' objects.json >pod.env
}
apply $secure
same "$(jq -r '.spec.containers[0].image' pod.json)" "$IMAGE"
user=$(jq .spec.securityContext.runAsUser pod.json)
install -d -o "$user" bucket
for n in 0 1 2 3; do
  container pod$n
  for m in 0 1 2 3; do echo "192.0.2.1$m shop-etcd-$m.$domain"; done >>pod$n/etc/hosts
  while read -r name path; do
    volume=$(jq -r ".spec.volumes[] | select(.name == \"$name\").secret // empty | \"secrets/\" + .secretName" pod.json)
    [ -n "$volume" ] || install -d -g "$user" -m 2775 "${volume:=volumes/$name$n}"
    bind "$volume" "pod$n$path"
  done < <(jq -r '.spec.containers[0].volumeMounts[] | "\(.name) \(.mountPath)"' pod.json)
  bind bucket pod$n/tmp/bucket
  mount --rbind pod$n pod$n && mount -o remount,bind,ro pod$n
done

# field N FILTER: prints a part of the container's spec, with the pod's name put in.
field() { jq -r ".spec.containers[0]$2" pod.json | sed "s/\$(POD_NAME)/shop-etcd-$1/"; }
inside() {
  echo env -i "${IMAGE_ENV[@]}" $(cat pod.env) $(field "$1" '.env[] | select(.value) | "\(.name)=\(.value)"') \
    "$UNSHARE" --root="pod$1" --setuid="$user" --setgid="$user"
}
start_pod() { start "$1" $(inside "$1") $(field "$1" '.command[]'); }
exec_in() { on "$1" $(inside "$1") "${@:2}"; }

say "three pods with TLS and a backup, as a user without rights in a read-only root"
for n in 0 1 2; do start_pod $n; done
for n in 0 1 2; do for kind in startup readiness; do eventually probe $n $kind pod.json; done; done
eventually exec_in 0 etcdctl put greeting hello
eventually exec_in 1 etcdctl endpoint health --cluster
eventually exec_in 2 etcdctl backup now
prints . find bucket -type f

say "a rolling update: the leader hands over before it ends"
for n in 2 1 0; do
  stop $n
  cat $n.log >>ended
  eventually exec_in $(((n + 1) % 3)) etcdctl put "without/$n" written
  start_pod $n
  eventually probe $n readiness pod.json
done
prints . grep -o 'leadership transfer finished' ended

say "without a quorum a pod is alive and not ready"
stop 1 2
ends 22 503 probe 0 readiness pod.json
run probe 0 liveness pod.json
for n in 1 2; do start_pod $n; done

say "a fourth member, as the notes say; the other pods stay as they are"
eventually exec_in 0 etcdctl member add shop-etcd-3 --peer-urls=https://shop-etcd-3.$domain:2380 >/dev/null
cp pod.json before.json
apply $secure,join=true,members=4
run cmp pod.json before.json
start_pod 3
eventually probe 3 readiness pod.json
same "$(exec_in 3 etcdctl get --prefix without/ | grep -c written)" 3
