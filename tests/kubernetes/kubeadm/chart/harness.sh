# shellcheck shell=bash
# Runs the chart's scenarios, which are the functions scenario_NAME in scenarios/. Each has its own
# namespace $NAMESPACE and its own directory on node 0, which is $FILES from outside. The directory
# has the chart as ./chart. The release's StatefulSet and Service are called $RELEASE.

# shellcheck source=addons.sh
. "$HERE/chart/addons.sh"
# shellcheck source=argo.sh
. "$HERE/chart/argo.sh"
# shellcheck source=openshift.sh
. "$HERE/chart/openshift.sh"
for file in "$HERE"/chart/scenarios/*.sh; do
  # shellcheck source=/dev/null
  . "$file"
done

RELEASE=etcd

# as_user COMMAND..: runs a command in the scenario's directory and namespace.
as_user() { on 0 env -C "/root/$NAMESPACE" "KUBECONFIG=/root/$NAMESPACE/kubeconfig" "$@"; }
k() { as_user kubectl "$@"; }
helm() { as_user helm "$@"; }
# pod N COMMAND..: runs a command in the pod of member N.
pod() { k exec "$RELEASE-$1" -c etcd -- "${@:2}"; }

# types COMMAND..: prints a command that a user types, and runs it.
types() {
  say "\$ $*"
  quietly as_user timeout "$PATIENCE_SECONDS" "$@"
}

# follow_page PAGE HEADING: runs the blocks under that heading. Their output is in $FILES/output.
follow_page() {
  blocks "$1" "$2" | tee "$FILES/blocks.sh" | while IFS= read -r line; do say "\$ $line"; done
  if ! as_user timeout "$PATIENCE_SECONDS" bash -eo pipefail blocks.sh <<<yes &>"$FILES/output"; then
    tail -n 40 "$FILES/output" >&2
    return 1
  fi
}

# start_client [FLAG..]: starts to write and check. See on-node/checked-client.py for the flags,
# which is_one_cluster uses too. The writes of earlier clients must still be there.
start_client() {
  launch_client "$@"
  client_writes
}
# This does not wait for a write.
launch_client() {
  CLIENT_FLAGS=("$@")
  touch "$FILES/running"
  client run &>"$FILES/client.log" &
  CLIENT=$!
}
client() { as_user checked-client "$NAMESPACE" "$RELEASE" "$@" "${CLIENT_FLAGS[@]}"; }
acknowledged() { wc -l <"$FILES/acknowledged"; }

# Waits for five more acknowledged writes.
client_writes() {
  eventually client_reaches $(($(acknowledged) + 5))
  kill -0 "$CLIENT" 2>/dev/null || stop_client
}
client_reaches() { [ "$(acknowledged)" -ge "$1" ] || ! kill -0 "$CLIENT"; }

# Prints the client's counts, and fails if it has seen a violation.
stop_client() {
  local status=0
  rm -f "$FILES/running"
  wait "$CLIENT" || status=$?
  CLIENT=
  say "client: $(tail -n 1 "$FILES/client.log")"
  return $status
}

# is_one_cluster N: waits until N pods are Ready, are the only members, vote, and have equal data
# that includes every acknowledged write.
is_one_cluster() {
  [ -z "$CLIENT" ] || client_writes
  local verdict
  verdict=$(client verify --members "$1" --patience "$PATIENCE_SECONDS")
  say "$verdict"
}

# lose_volumes N..: deletes the claims and the pods of these members.
lose_volumes() {
  local claims
  claims=$(uids_of pvc "${@/#/data-$RELEASE-}")
  types kubectl delete --wait=false "${@/#/pvc/data-$RELEASE-}"
  delete_pods "${@/#/$RELEASE-}"
  eventually are_gone pvc "$claims"
}

# delete_pods ARGUMENT..: waits by UID, because with several pods, kubectl's own wait can hang when one
# is replaced under the same name.
delete_pods() {
  local uids
  uids=$(uids_of pod "$@")
  [ -n "$uids" ]
  types kubectl delete pod --wait=false "$@"
  eventually are_gone pod "$uids"
}
uids_of() { k get --no-headers -o custom-columns=:metadata.uid "$@"; }
# are_gone KIND UIDS
are_gone() {
  local present
  present=$(uids_of "$1") && ! grep -F "$2" <<<"$present"
}

# Uninstalls the release, which keeps its claims. Helm 4.2's --wait sometimes gives up at once.
uninstall() {
  types helm uninstall "$RELEASE"
  eventually has_no_members
}
has_no_members() { prints '^$' k get pods -l apps.kubernetes.io/pod-index -o name; }

# waits N PATTERN: pod N is not Ready, gives a reason that matches, and has never crashed.
waits() {
  eventually prints "$2" readiness "$1"
  prints '^false 0$' k get pod "$RELEASE-$1" \
    -o 'jsonpath={.status.containerStatuses[0].ready} {.status.containerStatuses[0].restartCount}'
  say "$RELEASE-$1 waits: $(readiness "$1" | grep -m 1 -E -- "$2")"
}
readiness() {
  local address
  address=$(k get pod "$RELEASE-$1" -o 'jsonpath={.status.podIP}') && [ -n "$address" ] &&
    on 0 curl -sS -m 20 "http://$address:2381/readyz"
}

enter_namespace() {
  FILES=$WORK/node0/root/$NAMESPACE CLIENT='' CLIENT_FLAGS=()
  mkdir "$FILES"
  touch "$FILES"/{acknowledged,client.log,values.yaml}
  cp -rL "$SOURCE/packaging/chart" "$FILES/chart"
  cp "$WORK/node0/etc/kubernetes/admin.conf" "$FILES/kubeconfig"
  quietly helm package chart
  quietly k config set-context --current --namespace "$NAMESPACE"
  quietly k create namespace "$NAMESPACE"
  quietly k label namespace "$NAMESPACE" pod-security.kubernetes.io/enforce=restricted
  remove_released_volumes
  provide_volumes
  eventually k get serviceaccount default
}

describe_failure() {
  local name
  tail "$FILES/client.log"
  k get pods,pvc,jobs -o wide
  k events --types Warning | tail -n 10
  for name in $(k get pods -o name); do
    echo "==> $name"
    k logs "$name" | tee "$WORK/node0/var/log/$NAMESPACE-${name#*/}.log" | tail -n 12
  done
}

leave_namespace() {
  local status=$?
  set +e
  rm -f "$FILES/running"
  [ $status = 0 ] || describe_failure 2>&1 | cut -c1-400
  quietly k delete namespace "$NAMESPACE" --wait=false
  end_openshift
}

# run_scenarios [NAME..]: runs those scenarios, or all. It continues after a failure.
run_scenarios() {
  local names=("$@") name failed=()
  [ $# != 0 ] || mapfile -t names < <(compgen -A function scenario_ | cut -d_ -f2-)
  for name in "${names[@]}"; do
    say "scenario $name"
    # In the condition of `||` itself, Bash would ignore the scenario's failing commands.
    (
      NAMESPACE=${name//_/-}
      trap '[ $BASH_SUBSHELL != 1 ] || echo "${BASH_SOURCE[0]}:$LINENO: failed in ${FUNCNAME[*]}" >&2' ERR
      trap leave_namespace EXIT
      enter_namespace
      "scenario_$name"
      [ -z "$CLIENT" ] || stop_client
      say "passed: $name"
    ) &
    wait $! || failed+=("$name")
  done
  [ ${#failed[@]} = 0 ] || { echo "these scenarios failed: ${failed[*]}" >&2 && return 1; }
}
