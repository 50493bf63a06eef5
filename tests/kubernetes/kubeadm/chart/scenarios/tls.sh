# shellcheck shell=bash
# The modes of TLS, and the root password.

# issue NAME HOST..: makes NAME.crt, NAME.key and the Secret NAME. One CA signs them all.
issue() {
  local new=(env -C "$FILES" openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 2)
  local names
  printf -v names 'DNS:%s,' "${@:2}"
  [ -e "$FILES/ca.crt" ] || quietly "${new[@]}" -subj /CN=ca -keyout ca.key -out ca.crt
  # With the node's addresses, a request from the node passes etcd's check of a peer's address.
  quietly "${new[@]}" -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" -CA ca.crt -CAkey ca.key \
    -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \
    -addext "subjectAltName=${names}IP:192.0.2.10,IP:10.244.0.1"
  k create secret generic "$1" --from-file="tls.crt=$1.crt,tls.key=$1.key,ca.crt" --dry-run=client -o json |
    quietly k apply -f -
}
member_host() { echo "$1.etcd-peers.$NAMESPACE.svc.cluster.local"; }

# version_at PORT [NAME]: asks member 0 for its version, with that certificate.
version_at() {
  as_user curl -fsS -m 20 --cacert ca.crt ${2:+--cert "$2.crt" --key "$2.key"} \
    "https://$(member_host etcd-0):$1/version"
}
is_rejected_at() { fails_with 'curl: \((16|35|52|55|56)\)' version_at "$@"; }

scenario_tls() {
  issue member "etcd.$NAMESPACE.svc" "$(member_host etcd-0)"
  issue app app.example
  types helm install etcd ./chart --set members=1,tlsSecret=member --wait
  start_client --cacert ca.crt --cert app.crt --key app.key
  is_rejected_at 2379
  is_rejected_at 2380 app
  prints etcdserver version_at 2380 member
  prints 'is healthy' pod 0 etcdctl endpoint health
  prints "^https://etcd.$NAMESPACE.svc:2379 is healthy" \
    pod 0 etcdctl --endpoints "https://etcd.$NAMESPACE.svc:2379" endpoint health

  say "new members need their names in the certificate"
  refused 'Renew it with the name \*' members=3,tlsSecret=member
  issue member "etcd.$NAMESPACE.svc" "$(member_host '*')"
  types helm upgrade etcd ./chart --reuse-values --set members=3 --wait
  is_one_cluster 3
  types helm test etcd
  types helm upgrade etcd ./chart --reuse-values --set members=1 --wait
  is_one_cluster 1
}

# Clients have a password instead of a certificate.
scenario_root_password() {
  issue server "etcd.$NAMESPACE.svc" "$(member_host '*')"
  echo secret >"$FILES/password"
  types kubectl create secret generic root --from-file=password
  types helm install etcd ./chart --set rootPassword.secret=root,networkPolicy.enabled=true \
    --set tls.client.secret=server,tls.client.requireCertificate=false,tls.peer.auto=true --wait
  fails_with 'user name is empty' pod 2 etcdctl get key
  start_client --cacert ca.crt --password secret
  types helm test etcd
  lose_volumes 0
  is_one_cluster 3
  fails_with 'user name is empty' pod 0 etcdctl get key
  types helm upgrade etcd ./chart --reuse-values --set members=1 --wait
  is_one_cluster 1

  say "the test fails if the Secret has another password"
  quietly k patch secret root -p '{"stringData": {"password": "wrong"}}'
  fails_with 'Phase: +Failed' helm test etcd
  prints 'authentication failed' k logs etcd-test
}

# A cluster that began without them gets a password and TLS for its clients.
scenario_secured_later() {
  types helm install etcd ./chart --set members=1 --wait
  quietly pod 0 etcdctl put key kept
  types kubectl create secret generic root --from-literal=password=secret
  types helm upgrade etcd ./chart --reuse-values --set rootPassword.secret=root,tls.client.auto=true --wait
  types helm test etcd
  fails_with 'user name is empty' pod 0 etcdctl get key
  prints kept pod 0 etcdctl --user root:secret get key
}
