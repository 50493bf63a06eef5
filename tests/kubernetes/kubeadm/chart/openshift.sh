# shellcheck shell=bash
# Imitates how OpenShift admits pods, in the scenario's namespace. Like its constraint restricted-v2,
# this assigns a user and an fsGroup from the namespace's range, and rejects others. Like nonroot-v2,
# it lets the pods of a permitted service account name any user. SELinux is not imitated.

export WITH_MUTATING_POLICIES="apiServer: {extraArgs: [{name: feature-gates, value: MutatingAdmissionPolicy=true},
  {name: runtime-config, value: admissionregistration.k8s.io/v1beta1=true}]}"
ASSIGNED_ID=1000650000

# start_openshift [ACCOUNT]: that service account is the permitted one.
start_openshift() {
  local match="matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $NAMESPACE}}
    resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
  variables:
  - {name: group, expression: 'object.spec.?securityContext.?fsGroup.orValue($ASSIGNED_ID)'}
  - name: user
    expression: >-
      object.spec.containers[0].?securityContext.?runAsUser
      .orValue(object.spec.?securityContext.?runAsUser.orValue($ASSIGNED_ID))
  - {name: restricted, expression: 'variables.user == $ASSIGNED_ID && variables.group == $ASSIGNED_ID'}"
  cat >"$FILES/openshift.yaml" <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: securitycontextconstraints.security.openshift.io}
spec:
  group: security.openshift.io
  scope: Cluster
  names: {kind: SecurityContextConstraints, plural: securitycontextconstraints}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicy
metadata: {name: openshift}
spec:
  $match
  reinvocationPolicy: Never
  mutations:
  - patchType: JSONPatch
    jsonPatch:
      expression: >-
        (has(object.metadata.annotations) ? [] : [JSONPatch{op: "add", path: "/metadata/annotations", value: {}}]) +
        [JSONPatch{op: "add", path: "/metadata/annotations/openshift.io~1scc",
          value: variables.restricted ? "restricted-v2" : "nonroot-v2"}] + (!variables.restricted ? [] : [
        JSONPatch{op: "add", path: "/spec/securityContext/fsGroup", value: $ASSIGNED_ID},
        JSONPatch{op: "add", path: "/spec/containers/0/securityContext/runAsUser", value: $ASSIGNED_ID}])
---
apiVersion: admissionregistration.k8s.io/v1beta1
kind: MutatingAdmissionPolicyBinding
metadata: {name: openshift}
spec: {policyName: openshift}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: openshift}
spec:
  $match
  validations:
  - expression: variables.restricted || object.spec.serviceAccountName == "${1:-}"
    message: unable to validate against any security context constraint
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: openshift}
spec: {policyName: openshift, validationActions: [Deny]}
END
  quietly k apply -f openshift.yaml
  quietly k create serviceaccount probe
  eventually prints '^security.openshift.io/v1$' k api-versions
  eventually prints "\"fsGroup\": $ASSIGNED_ID" admit ''
  eventually fails_with 'security context constraint' admit '"runAsUser": 1,'
}

# admit FIELDS: prints a pod with those fields in its security context, as it would be admitted.
admit() {
  k create --dry-run=server -o json -f - <<END
{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "probe"}, "spec": {"serviceAccountName": "probe",
 "securityContext": {$1 "runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}},
 "containers": [{"name": "probe", "image": "probe",
   "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}}}]}}
END
}

# The API group is visible in all namespaces, so it must not outlive the scenario.
end_openshift() {
  [ -e "$FILES/openshift.yaml" ] || return 0
  quietly k delete --ignore-not-found -f openshift.yaml
  eventually is_not_openshift
}
is_not_openshift() {
  local groups
  groups=$(k api-versions) && [[ $groups != *openshift* ]]
}
