# shellcheck shell=bash
# Imitates a sync of Argo CD, which renders the chart without access to the cluster. It cannot tell
# an installation from an upgrade, so it runs the hooks of both each time, in the order of their
# weights. It ignores the hooks for tests and rollbacks. This imitation prunes nothing.

# argo_sync FLAG..: takes the flags of `helm template`, and does not wait for the pods.
argo_sync() {
  say "\$ helm template $RELEASE ./chart $* # applied as Argo CD does"
  helm template "$RELEASE" ./chart --namespace "$NAMESPACE" "$@" |
    k create --dry-run=client --validate=false -o json -f - >"$FILES/rendered.json" || return
  argo_hooks pre || return
  jq 'select(.metadata.annotations["helm.sh/hook"] | not)' "$FILES/rendered.json" |
    quietly k apply -f - || return
  argo_hooks post
}

# argo_hooks pre|post: prints the log of a Job that fails.
argo_hooks() {
  local hooks hook name
  mapfile -t hooks < <(jq -cs --arg events "$1-(install|upgrade)" '
    map(select(.metadata.annotations["helm.sh/hook"] // "" | test($events)))
    | sort_by((.metadata.annotations["helm.sh/hook-weight"] // 0 | tonumber), .kind == "Job")[]
  ' "$FILES/rendered.json")
  for hook in "${hooks[@]}"; do
    quietly k delete --ignore-not-found -f - <<<"$hook" || return
    name=$(k create -o name -f - <<<"$hook") || return
    [[ $name = job.* ]] || continue
    eventually prints 'Complete|Failed' job_conditions "$name" || return
    [[ $(job_conditions "$name") = *Complete* ]] || { k logs "$name"; return 1; }
  done
}
job_conditions() { k get "$1" -o 'jsonpath={.status.conditions[*].type}'; }
