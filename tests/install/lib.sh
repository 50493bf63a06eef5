# Shared by the checks of `cargo xtask dist-check`: assertions, nodes, certificates, containers.
# DIST is the folder of a release, TOOLS that of tools.sh, REAL_ETCD a server of etcd 3.5 or later.
# UNPACKED holds the files of the release archive, which each check sees as its own copy in bin.
set -Eeuo pipefail
[ $$ = 1 ] || { echo "run this by cargo xtask dist-check, which gives it namespaces" >&2 && exit 2; }

SOURCE=$PWD
ARCH=$(dpkg --print-architecture)
ARCHIVE=$(echo "$DIST"/etcd-v*-linux-"$ARCH".tar.gz)
VERSION=$(basename "$ARCHIVE" | cut -d- -f2 | tr -d v)
# The longest wait for a condition, on a machine that is busy.
PATIENCE_SECONDS=90

# All files are in memory and go with the namespace.
mount -t tmpfs -o mode=755 tmpfs /run
WORK=/run/work
mkdir $WORK $WORK/bin /run/overlay{,/upper,/work}
cd $WORK
export HOME=$WORK PYTHONPATH=$TOOLS/python:$TOOLS/markdown
# Helm and the other Go programs end too soon to gain from collecting garbage often.
export GOGC=400
# Packing asks git for the manual's files, and the checkout may belong to another user.
git config --global --add safe.directory "$SOURCE"
PATH=$WORK/bin:$PATH:$TOOLS/helm/bin:$TOOLS/python/bin
mount -t overlay overlay -o "lowerdir=$UNPACKED,upperdir=/run/overlay/upper,workdir=/run/overlay/work" bin
ip link set lo up
CUBIC=$SOURCE/tests/install/cubic.sh
"$CUBIC"

# Descriptor 3 is the transcript, also inside of $(...).
exec 3>&1
say() { printf '\n# %s\n' "$*" >&3; }
fail() {
  tail -v -n 12 $WORK/*.log 2>/dev/null | cut -c1-400 >&3 || true
  echo "FAILED: $*" >&3
  exit 1
}
trap '[ $BASH_SUBSHELL != 0 ] || fail "${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND"' ERR

show() {
  local word line='$'
  for word; do
    if [[ -z $word || $word = *' '* ]]; then line+=" \"$word\""; else line+=" $word"; fi
  done
  echo "$line" >&3
}
run() { show "$@" && "$@"; }
# ends CODE PATTERN COMMAND..: the command ends with the code, and a line of its output matches.
ends() {
  local output code=0
  output=$(run "${@:3}" 2>&1) || code=$?
  [ $code = "$1" ] && grep -E -m3 -- "$2" <<<"$output" >&3 ||
    fail "expected exit code $1 and /$2/, got $code and: $output"
}
prints() { ends 0 "$@"; }
same() { [ "$1" = "$2" ] || fail "line ${BASH_LINENO[0]}: '$1' is not '$2'"; }
# Repeats a command until it succeeds; prints its output then.
eventually() {
  local end=$((SECONDS + PATIENCE_SECONDS)) output
  show "$@"
  until output=$("$@" 2>$WORK/errors); do
    [ $SECONDS -lt $end ] || fail "never succeeded: $*: $output $(cat $WORK/errors)"
    sleep 0.3
  done
  [ -z "$output" ] || echo "$output"
}

# Starts a member on a port of its own, and adds a second one that never comes.
lose_quorum() {
  NO_QUORUM=http://127.0.0.1:22379
  $WORK/bin/etcd --data-dir $WORK/no-quorum --listen-peer-urls http://127.0.0.1:22380 \
    --listen-client-urls $NO_QUORUM --advertise-client-urls $NO_QUORUM &>$WORK/no-quorum.log &
  # It ends with the namespace, so `wait` must not wait for it.
  disown
  eventually $WORK/bin/etcdctl --endpoints $NO_QUORUM member add absent \
    --peer-urls http://127.0.0.1:22381 >/dev/null
}
# doctor_names DIRECTORY ETCDCTL..: after lose_quorum, the doctor refers to the manual there.
doctor_names() { eventually advice_has "see $1/docs/operate/emergency.md" "${@:2}"; }
advice_has() {
  local advice
  advice=$("${@:2}" --endpoints "$NO_QUORUM" --command-timeout 2s doctor 2>&1) || true
  grep -F -- "$1" <<<"$advice" || { echo "$advice" && false; }
}

# Makes nodes 0 to N-1 with the addresses 192.0.2.10 and up, each with a loopback of its own.
nodes() {
  local n
  ip link add lan up type bridge
  ip address add 192.0.2.1/24 dev lan
  "$CUBIC"
  for ((n = 0; n < $1; n++)); do
    ip netns add node$n
    ip link add veth$n master lan up type veth peer name eth0 netns node$n
    printf '%s\n' "link set lo up" "link set eth0 up" "address add 192.0.2.1$n/24 dev eth0" \
      "route add default via 192.0.2.1" | ip -n node$n -batch -
    on $n "$CUBIC"
  done
}
on() { nsenter --net=/run/netns/node"$1" "${@:2}"; }
# start N COMMAND..: starts the server of a node; its output is in N.log.
start() {
  : >"$WORK/$1.log"
  nsenter --net=/run/netns/node"$1" "${@:2}" &>>"$WORK/$1.log" &
  SERVER[$1]=$!
}
stop() {
  local n
  for n; do
    kill "${SERVER[n]}" 2>/dev/null || true
    wait "${SERVER[n]}" || true
  done
}

# certificate NAME SANS: makes NAME.crt and NAME.key, for servers and clients, signed by ca.crt.
certificate() {
  local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 2)
  [ -e ca.crt ] || "${new[@]}" -subj /CN=ca -keyout ca.key -out ca.crt 2>/dev/null
  "${new[@]}" -subj "/CN=$1" -keyout "$1.key" -out "$1.crt" -CA ca.crt -CAkey ca.key \
    -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth \
    -addext "subjectAltName=$2" 2>/dev/null
}

# Unpacks the image into image/rootfs; sets its name, and the variables that it gives a process.
unpack_image() {
  local archive=${ARCHIVE%.tar.gz}.oci.tar
  skopeo copy -q "oci-archive:$archive" oci:layout:etcd
  umoci unpack --image layout:etcd image
  IMAGE=$(tar -xOf "$archive" manifest.json | jq -r '.[0].RepoTags[0]')
  mapfile -t IMAGE_ENV < <(jq -r '.process.env[]' image/config.json)
}
bind() {
  mkdir -p "$(dirname "$2")"
  if [ -d "$1" ]; then mkdir -p "$2"; else touch "$2"; fi
  mount --bind "$1" "$2"
}
devices() {
  local device
  for device in null zero random urandom; do bind /dev/$device "$1/dev/$device"; done
}
# Makes the root of a container: the image, and what every runtime adds.
container() {
  cp -al image/rootfs "$1"
  devices "$1"
  mkdir "$1/proc" && mount -t proc proc "$1/proc"
  echo '127.0.0.1 localhost' >"$1/etc/hosts"
}
UNSHARE=$(command -v unshare)
