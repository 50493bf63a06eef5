{{/*
Refuses to take over Bitnami's StatefulSet if a member, a setting or a protection would be lost, and
names everything that is needed at once. Takes the context and that StatefulSet.
*/}}
{{- define "oxetcd.checkTakeover" -}}
{{- $root := first . }}
{{- $live := last . }}
{{- $values := $root.Values }}
{{- $name := $live.metadata.name }}
{{- $container := first $live.spec.template.spec.containers }}
{{- $old := include "oxetcd.liveSettings" $live | fromYaml }}
{{- $new := include "oxetcd.settings" (include "oxetcd.server" $root | fromYaml) | fromYaml }}
{{- $needs := list }}

{{- if contains "prestop.sh" (toJson $container.lifecycle) }}
  {{- $needs = append $needs "Its pods remove their members when they stop. First upgrade it with Bitnami's chart and removeMemberOnContainerTermination=false." }}
{{- else if ne (int $live.status.updatedReplicas) (int $live.spec.replicas) }}
  {{- $needs = append $needs "Some pods have an earlier definition, which may remove their members. Let the rollout finish." }}
{{- end }}
{{- if and (gt (int $live.spec.replicas) 1) (regexMatch `:v?3\.[0-4]\.` $container.image) }}
  {{- $needs = append $needs "oxetcd cannot run in one cluster with this release of etcd. First upgrade it to etcd 3.5." }}
{{- end }}

{{- if hasKey $old "ETCD_ROOT_PASSWORD" }}{{ $_ := set $old "ETCD_ROOT_PASSWORD_FILE" "" }}{{ end }}
{{- range $variable, $default := dict "ETCD_AUTH_TOKEN" "simple" "ETCD_LOG_LEVEL" "info" }}
  {{- if eq (get $old $variable) $default }}{{ $_ := unset $old $variable }}{{ end }}
{{- end }}
{{- $remedies := dict
  "ETCD_ROOT_PASSWORD_FILE" (printf "Set rootPassword.secret, usually to %s." $name)
  "ETCD_AUTH_TOKEN" (printf "Set jwt.secret, usually to %s-jwt-token." $name) }}
{{- $forScripts := "^ETCD_(ON_K8S|CLUSTER_DOMAIN|ROOT_PASSWORD|DISASTER_RECOVERY|START_FROM_SNAPSHOT|INIT_SNAPSHOT.*|INITIAL_CLUSTER.*|DISABLE_.*)$" }}
{{- range $variable, $_ := $old }}
  {{- if and (hasPrefix "ETCD_" $variable) (not (regexMatch $forScripts $variable)) (not (hasKey $new $variable)) }}
    {{- $remedy := ternary "Set its counterpart under `tls`." "Add it to `env`, with an empty value to drop it." (regexMatch "_(AUTO_TLS|(CERT|KEY|CA)_FILE|CERT_AUTH)$" $variable) }}
    {{- $needs = append $needs (printf "%s would be lost. %s" $variable (get $remedies $variable | default $remedy)) }}
  {{- end }}
{{- end }}
{{- range list "ETCD_DATA_DIR" "ETCD_LISTEN_CLIENT_URLS" }}
  {{- if ne (get $old .) (get $new .) }}
    {{- $needs = append $needs (printf "%s would change from %s to %s. Keep it with `tls` or `flags`." . (get $old .) (get $new .)) }}
  {{- end }}
{{- end }}
{{- if and $new.ETCD_TRUSTED_CA_FILE (not $old.ETCD_TRUSTED_CA_FILE) }}
  {{- $needs = append $needs "Its clients need no certificates. Set tls.client.requireCertificate=false." }}
{{- end }}
{{- if and $container.envFrom (not $values.envFrom) }}
  {{- $needs = append $needs (printf "Variables would be lost. Set envFrom to %s." (toJson $container.envFrom)) }}
{{- end }}
{{- range $live.spec.template.spec.volumes }}
  {{- if and (has .name (list "configuration" "etcd-config")) (not $values.flags) }}
    {{- $needs = append $needs "Its configuration file would be ignored. Move the settings to `flags`." }}
  {{- end }}
{{- end }}
{{- $user := ($container.securityContext).runAsUser }}
{{- if and $user (ne (int $user) (int ((include "oxetcd.pod" $root | fromYaml).securityContext).runAsUser)) }}
  {{- $needs = append $needs (printf "Its files belong to the user %d. Set pod.securityContext." (int $user)) }}
{{- end }}

{{- with lookup "v1" "Service" $root.Release.Namespace $name }}
  {{- $spec := ($values.service).spec | default dict }}
  {{- $port := int (first .spec.ports).port }}
  {{- if or (ne .spec.type ($spec.type | default "ClusterIP")) (ne $port (int (include "oxetcd.facts" $root | fromYaml).port)) }}
    {{- $needs = append $needs (printf "Its Service has the type %s and the port %d. Keep them with service.spec." .spec.type $port) }}
  {{- end }}
  {{- range $field, $value := pick .spec "loadBalancerSourceRanges" "loadBalancerIP" "loadBalancerClass" "externalIPs" }}
    {{- if not (hasKey $spec $field) }}
      {{- $needs = append $needs (printf "Its Service would change. Set service.spec.%s to %s." $field (toJson $value)) }}
    {{- end }}
  {{- end }}
  {{- if eq .spec.type "LoadBalancer" }}
    {{- range $key, $_ := .metadata.annotations }}
      {{- if not (or (regexMatch `^(meta\.helm\.sh|kubectl\.kubernetes\.io)/` $key) (hasKey (($values.service).annotations | default dict) $key)) }}
        {{- $needs = append $needs (printf "Its load balancer might become public. Add %s to service.annotations." $key) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with (lookup "networking.k8s.io/v1" "NetworkPolicy" $root.Release.Namespace $name).spec }}
  {{- if not ($values.networkPolicy).enabled }}
    {{- $needs = append $needs "Its NetworkPolicy would be deleted. Set networkPolicy.enabled=true." }}
  {{- end }}
  {{- if and (.ingress | default list | first).from (not ($values.networkPolicy).clients) }}
    {{- $needs = append $needs "Its NetworkPolicy admits only some clients. Set networkPolicy.clients." }}
  {{- end }}
  {{- if and .egress (not ($values.networkPolicy).egress) }}
    {{- $needs = append $needs (printf "The members may depend on its egress rules. Set networkPolicy.egress to %s." (toJson .egress)) }}
  {{- end }}
{{- end }}

{{- with $needs }}{{ fail (printf "cannot take over %s yet:\n- %s" $name (join "\n- " .)) }}{{ end }}
{{- end }}
