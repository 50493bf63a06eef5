# shellcheck shell=bash source-path=../..
# Runs the commands of the README, docs/start and the security guide exactly as they are written.
# Every block marked `sh` must be run here, unless the line before it is `<!-- not run: REASON -->`.
# shellcheck source=/dev/null
. tests/install/lib.sh
nodes 1

# The pages write to system directories, so those become overlays that vanish with the namespace.
for directory in /etc /opt /root /usr/local/bin /var/lib; do
  mkdir -p "overlay$directory"/{upper,work}
  mount -t overlay overlay -o "lowerdir=$directory,upperdir=overlay$directory/upper,workdir=overlay$directory/work" "$directory"
done
rm -rf /opt/oxetcd /opt/etcd-old /var/lib/etcd

# Each block becomes the file blocks/PAGE/LINE-HEADING.
for page in "$SOURCE"/{README.md,docs/start/*.md,docs/operate/security.md}; do
  # tests/kubernetes/kubeadm runs these pages on real nodes.
  [[ $page != */@(migrate-kubeadm|helm|migrate-bitnami).md ]] || continue
  directory=$WORK/blocks/$(basename "$page" .md)
  mkdir -p "$directory"
  awk -v directory="$directory" -f "$SOURCE/tests/install/blocks.awk" "$page"
done

# blocks PAGE [PATTERN]: prints the page's blocks whose heading matches, and notes them as run.
# The result is sourced at the top level, so that its variables and functions last.
blocks() {
  local block
  for block in "$WORK/blocks/$1"/*; do
    [[ ${block##*/} =~ ${2:-.} ]] || continue
    echo "say '$1: ${block##*/}'"
    cat "$block"
    echo "$block" >>"$WORK/run"
  done >"$WORK/next.sh"
  echo "$WORK/next.sh"
}
new_directory() { mkdir "$WORK/$1" && cd "$WORK/$1" || return; }
value_is() { prints "^$2\$" etcdctl get "$1" --print-value-only; }
OLD=$("$REAL_ETCD" --version | sed -n 's/^etcd Version: //p')
cp bin/etcd bin/oxetcd

# The pages name the archive for amd64.
download() {
  ln -s "$ARCHIVE" "etcd-v$VERSION-linux-amd64.tar.gz"
  sed -n "s/linux-$ARCH/linux-amd64/p" "$DIST/SHA256SUMS" >SHA256SUMS
}

new_directory readme
download
. "$(blocks README)"
value_is greeting hello
kill $!
wait

new_directory install
mkdir -p ~/.cargo/bin
download
. "$(blocks install)" >output
prints '^hello$' cat output
prints '^etcdutl version' ~/.cargo/bin/etcdutl version

new_directory three-members
. "$(blocks three-members)"
same "$(etcdctl member list | grep -c started)" 3
ends 1 . etcdctl --cert pki/m1-peer.crt --key pki/m1-peer.key --command-timeout 1s get greeting
# Python verifies this strictly from 3.13 on.
for purpose in sslserver sslclient; do
  run openssl verify -x509_strict -purpose $purpose -CAfile pki/ca.crt pki/{m1,m2,m3,root}.crt
  run openssl verify -x509_strict -purpose $purpose -CAfile pki/peer-ca.crt pki/m{1,2,3}-peer.crt
done

. "$(blocks security)"
issue shop ca
# A member that lags does not know yet that authentication is enabled.
eventually etcdctl endpoint health
prints '^OK$' env ETCDCTL_CERT=pki/shop.crt ETCDCTL_KEY=pki/shop.key etcdctl put /shop/a 1
ends 1 'permission denied' env ETCDCTL_CERT=pki/shop.crt ETCDCTL_KEY=pki/shop.key etcdctl put /other 1

. "$(blocks backup-and-restore)" >output
same "$(tail -2 output | xargs)" "/shop/price 3"
unset "${!ETCDCTL_@}"

# A cluster of three etcd members. `systemctl` acts on the member $N, as if the shell were on its host.
new_directory migrate
systemctl() {
  if [ "$1" = stop ]; then
    kill "${MEMBER[N]}"
    wait "${MEMBER[N]}" || true
    return
  fi
  cp --remove-destination /usr/local/bin/etcd "$WORK/etcd$N"
  "$WORK/etcd$N" --name "m$N" --data-dir "$WORK/data$N" \
    --listen-client-urls "http://127.0.0.$N:2379" --advertise-client-urls "http://127.0.0.$N:2379" \
    --listen-peer-urls "http://127.0.0.$N:2380" --initial-advertise-peer-urls "http://127.0.0.$N:2380" \
    --initial-cluster m1=http://127.0.0.1:2380,m2=http://127.0.0.2:2380,m3=http://127.0.0.3:2380 &>>"$WORK/m$N.log" &
  MEMBER[N]=$!
}
on_host() { N=$1 && ln -sfn "$WORK/data$N" /var/lib/etcd && export ETCDCTL_ENDPOINTS=127.0.0.$N:2379; }
versions() { same "$(etcdctl endpoint status --cluster | grep -cF ", $1, ")" "$2"; }
cp "$REAL_ETCD" /usr/local/bin/etcd
for n in 1 2 3; do on_host $n && systemctl start; done
eventually etcdctl endpoint health --cluster
run etcdctl put written-by etcd

cluster_version_is() { curl -fsS "http://$ETCDCTL_ENDPOINTS/version" | grep -F "\"etcdcluster\":\"$1"; }
is_reversible() { curl -fsS "http://$ETCDCTL_ENDPOINTS/metrics" | grep -Fx 'oxetcd_reversible{release="3.5"} 1'; }

. "$(blocks migrate '-_(Before|1)_')"
for n in 1 2 3; do
  on_host $n
  . "$(blocks migrate '-_[23]_')"
  versions "$VERSION" $n
  eventually is_reversible
done
eventually etcdctl doctor
. "$(blocks migrate '-_4_')"
value_is written-by etcd
run etcdctl put written-by oxetcd

. "$(blocks rollback '-_Roll_back_to_')"
for n in 1 2 3; do
  on_host $n
  . "$(blocks rollback '-_Swap_')"
  versions "$OLD" $n
  value_is written-by oxetcd
done
run etcdctl put written-by etcd-again

for n in 1 2 3; do
  on_host $n
  ends 1 . etcdctl finalize-migration
  . "$(blocks migrate '-_[23]_')"
  value_is written-by etcd-again
done
. "$(blocks rollback '-_Finalize_')"
for n in 1 2 3; do
  on_host $n
  eventually cluster_version_is 3.7
  eventually grep -aq 'This file is a placeholder' /var/lib/etcd/member/snap/db
done
run etcdctl put written-by oxetcd-finalized

. "$(blocks rollback '-_1_')"
for n in 1 2 3; do
  on_host $n
  . "$(blocks rollback '-_2_')"
  versions "$OLD" $n
  value_is written-by oxetcd-finalized
done
for n in 1 2 3; do on_host $n && systemctl stop; done
rm /var/lib/etcd
unset ETCDCTL_ENDPOINTS

say "every block was run"
diff <(find "$WORK/blocks" -type f | sort) <(sort -u "$WORK/run")
