{{/*
A container's variables and flags, including those from ConfigMaps and Secrets. Takes the namespace
and the container. The key `unreadable` lists the sources that are needed and do not exist.
*/}}
{{- define "oxetcd.resolvedSettings" -}}
{{- $namespace := first . }}
{{- $container := last . }}
{{- $settings := dict }}
{{- $unreadable := list }}
{{- range $container.envFrom }}
  {{- $prefix := .prefix | default "" }}
  {{- $kind := ternary "Secret" "ConfigMap" (hasKey . "secretRef") }}
  {{- $source := .secretRef | default .configMapRef }}
  {{- $object := lookup "v1" $kind $namespace $source.name }}
  {{- if not (or $object $source.optional) }}{{ $unreadable = append $unreadable (print $kind " " $source.name) }}{{ end }}
  {{- range $key, $value := $object.data }}
    {{- $_ := set $settings (print $prefix $key) (ternary (b64dec $value) $value (eq $kind "Secret")) }}
  {{- end }}
{{- end }}
{{- range $variable := $container.env }}
  {{- with (.valueFrom).secretKeyRef | default (.valueFrom).configMapKeyRef }}
    {{- $kind := ternary "Secret" "ConfigMap" (hasKey $variable.valueFrom "secretKeyRef") }}
    {{- $data := (lookup "v1" $kind $namespace .name).data | default dict }}
    {{- if hasKey $data .key }}
      {{- $_ := set $settings $variable.name (ternary (get $data .key | b64dec) (get $data .key) (eq $kind "Secret")) }}
    {{- else if not .optional }}
      {{- $unreadable = append $unreadable (printf "key %s of the %s %s" .key $kind .name) }}
    {{- end }}
  {{- else }}
    {{- $_ := set $settings .name (ternary (toJson .valueFrom) (.value | default "") (hasKey . "valueFrom")) }}
  {{- end }}
{{- end }}
{{- /* Flags may be in a shell's command, have one dash, or have their value in the next word. */}}
{{- $line := concat (list "") ($container.command | default list) ($container.args | default list) | join " " }}
{{- $line = regexReplaceAll `\s--?([a-z])` $line " --${1}" }}
{{- $line = regexReplaceAll `( --[a-z-]+)\s+([^-\s\\])` $line "${1}=${2}" }}
{{- range $name, $value := include "oxetcd.settings" (dict "command" (regexSplit `\s+` $line -1)) | fromYaml }}
  {{- $_ := set $settings $name $value }}
{{- end }}
{{- set $settings "unreadable" $unreadable | toJson }}
{{- end }}

{{/*
What identifies a file in a container: a hash of its content if it is from a Secret or a ConfigMap,
and otherwise its volume and path. It is empty if that object or its key is missing. Takes the
namespace, the path, and a map with volumes and volumeMounts.
*/}}
{{- define "oxetcd.file" -}}
{{- $namespace := first . }}
{{- $path := index . 1 }}
{{- $storage := last . }}
{{- $file := $path }}
{{- range $mount := $storage.volumeMounts }}
  {{- $dir := clean .mountPath }}
  {{- range $storage.volumes }}
    {{- if and (eq .name $mount.name) (hasPrefix (print $dir "/") (print $path "/")) }}
      {{- $key := trimPrefix $dir $path | print ($mount.subPath | default "") | trimPrefix "/" }}
      {{- $source := .secret | default .configMap }}
      {{- if $source }}
        {{- range $source.items }}{{ if eq .path $key }}{{ $key = .key }}{{ end }}{{ end }}
        {{- $content := lookup "v1" (ternary "Secret" "ConfigMap" (hasKey . "secret")) $namespace ($source.secretName | default $source.name) | dig "data" $key "" }}
        {{- $file = and $content (ternary (b64dec $content) $content (hasKey . "secret") | trim | sha256sum) }}
      {{- else }}
        {{- $file = print (omit . "name" | toJson) $key }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $file }}
{{- end }}

{{/*
How members recognize their clients and each other, in a form that can be compared. A setting that is
off is empty. Takes the namespace, the settings, and a map with volumes and volumeMounts.
*/}}
{{- define "oxetcd.authentication" -}}
{{- $namespace := first . }}
{{- $settings := index . 1 }}
{{- $storage := last . }}
{{- $options := list }}
{{- $files := pick $settings "ETCD_TRUSTED_CA_FILE" "ETCD_PEER_TRUSTED_CA_FILE" "ETCD_CLIENT_CRL_FILE" }}
{{- range get $settings "ETCD_AUTH_TOKEN" | splitList "," | rest }}
  {{- if regexMatch "^(priv|pub)-key=" . }}
    {{- $_ := set $files (splitn "=" 2 .)._0 (splitn "=" 2 .)._1 }}
  {{- else }}
    {{- $options = append $options . }}
  {{- end }}
{{- end }}
{{- $result := pick $settings "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME" "ETCD_AUTH_TOKEN_TTL" }}
{{- range $name, $path := $files }}
  {{- /* A file that is missing equals no other. */}}
  {{- if $path }}{{ $_ := set $result $name (include "oxetcd.file" (list $namespace $path $storage) | default uuidv4) }}{{ end }}
{{- end }}
{{- merge $result (dict
  "password" (not (empty (or $settings.ETCD_ROOT_PASSWORD $settings.ETCD_ROOT_PASSWORD_FILE)))
  "commonName" (regexMatch "^(?i)(1|t|true)$" (get $settings "ETCD_CLIENT_CERT_AUTH"))
  "jwt" (hasPrefix "jwt" (get $settings "ETCD_AUTH_TOKEN"))
  "options" (sortAlpha $options | join ",")) | toJson }}
{{- end }}

{{/*
Refuses to take over Bitnami's pods if a member, a setting or a protection would be lost, or if clients
would authenticate differently. It names everything that is needed at once. Takes the context, the
StatefulSet, which is empty if only its pods are left, and the pods' definition.
*/}}
{{- define "oxetcd.checkTakeover" -}}
{{- $root := first . }}
{{- $live := index . 1 }}
{{- $definition := last . }}
{{- $values := $root.Values }}
{{- $namespace := $root.Release.Namespace }}
{{- $f := include "oxetcd.facts" $root | fromYaml }}
{{- $name := $f.name }}
{{- $pods := (include "oxetcd.livePods" $root | fromJson).items }}
{{- $container := first $definition.containers }}
{{- $server := include "oxetcd.server" $root | fromYaml }}
{{- $storage := include "oxetcd.storage" $root | fromYaml }}
{{- $old := include "oxetcd.resolvedSettings" (list $namespace $container) | fromJson }}
{{- /* The first source is the chart's own ConfigMap, which does not exist yet. */}}
{{- $new := include "oxetcd.resolvedSettings" (list $namespace (set $server "envFrom" (rest $server.envFrom))) | fromJson }}
{{- $needs := list }}

{{- if contains "prestop.sh" (toJson $container.lifecycle) }}
  {{- $needs = append $needs "Its pods remove their members when they stop. First upgrade it with Bitnami's chart and removeMemberOnContainerTermination=false." }}
{{- else if or
  (contains "prestop.sh" (toJson $pods))
  (and $live (or
    (ne (int ($live.status).observedGeneration) (int $live.metadata.generation))
    (ne (int ($live.status).updatedReplicas) (int $live.spec.replicas)))) }}
  {{- $needs = append $needs "Some pods are missing, or have an earlier definition, which may remove their members. Let the rollout finish." }}
{{- end }}
{{- if gt (int $values.members) 1 }}
  {{- $tag := $container.image | splitList "@" | first | base | regexFind `:v?3\.[0-9]+` | trimAll ":v" }}
  {{- $stated := lookup "v1" "Service" $namespace $f.headless | dig "metadata" "annotations" "oxetcd/etcd-version" "" }}
  {{- $version := $tag | default ($stated | regexFind `^3\.[0-9]+`) }}
  {{- if not $version }}
    {{- $needs = append $needs (printf "Its image's name does not tell the release of etcd. Read it with `kubectl -n %s exec %s-0 -- etcd --version`, and run `kubectl -n %s annotate --overwrite service %s oxetcd/etcd-version=VERSION`." $namespace $name $namespace $f.headless) }}
  {{- else if regexMatch `^3\.[0-4]$` $version }}
    {{- $needs = append $needs "oxetcd cannot run in one cluster with this release of etcd. First upgrade it to etcd 3.5." }}
  {{- end }}
{{- end }}

{{- range concat $old.unreadable $new.unreadable | uniq }}
  {{- $needs = append $needs (printf "The variables cannot be compared, because the %s is missing. Create it." .) }}
{{- end }}
{{- $hasFile := $old.ETCD_CONFIG_FILE }}
{{- range $definition.volumes }}{{ if has .name (list "configuration" "etcd-config") }}{{ $hasFile = true }}{{ end }}{{ end }}
{{- if or $hasFile (keys $old | join " " | contains "ETCD_CFG_") }}
  {{- $needs = append $needs "Its configuration file hides which settings are in effect. First upgrade it with Bitnami's chart, and replace `configuration`, `existingConfigmap` and ETCD_CFG_* with etcd's own variables in `extraEnvVars`." }}
{{- end }}

{{- $was := include "oxetcd.authentication" (list $namespace $old (dict "volumes" $definition.volumes "volumeMounts" $container.volumeMounts)) | fromJson }}
{{- $will := include "oxetcd.authentication" (list $namespace $new $storage) | fromJson }}
{{- if and $will.password (not $was.password) }}
  {{- $needs = append $needs "It has no password for root, and setting one would enable authentication. Remove rootPassword until the takeover is complete." }}
{{- else if and $was.password (not (hasKey $new "ETCD_ROOT_PASSWORD_FILE")) }}
  {{- $needs = append $needs (printf "Its password for root would be lost. Set rootPassword.secret, usually to %s. If authentication has been disabled, add an empty ETCD_ROOT_PASSWORD_FILE to `env` instead." $name) }}
{{- end }}
{{- if and $will.jwt (not $was.jwt) }}
  {{- $needs = append $needs "Its tokens are not signed. Remove jwt until the takeover is complete." }}
{{- else if and $was.jwt (not $will.jwt) }}
  {{- $needs = append $needs (printf "Its tokens are signed. Set jwt.secret, usually to %s-jwt-token." $name) }}
{{- else }}
  {{- if ne (pick $was "priv-key" "pub-key" | toJson) (pick $will "priv-key" "pub-key" | toJson) }}
    {{- $needs = append $needs (printf "Its tokens are signed with another key. Set jwt.secret and jwt.key to that key, usually %s-jwt-token and jwt-token.pem." $name) }}
  {{- end }}
  {{- if ne (get $was "options") (get $will "options") }}
    {{- $needs = append $needs (printf "Its tokens would change. Set jwt.options to %q." $was.options) }}
  {{- end }}
{{- end }}
{{- if and $will.ETCD_TRUSTED_CA_FILE (not (or $was.ETCD_TRUSTED_CA_FILE $was.commonName)) }}
  {{- $needs = append $needs "Its clients need no certificates. Set tls.client.requireCertificate=false." }}
{{- else }}
  {{- if ne (get $was "ETCD_TRUSTED_CA_FILE") (get $will "ETCD_TRUSTED_CA_FILE") }}
    {{- $needs = append $needs "The CA of its clients would change. Set tls.client.secret and tls.client.keys.ca to the same CA, and tls.client.requireCertificate=true." }}
  {{- end }}
  {{- if ne (not $was.commonName) (not $will.commonName) }}
    {{- $needs = append $needs (printf "The common name of a client's certificate is %s. Add --client-cert-auth=%t to `flags`." (ternary "not its user" "its user" (not $was.commonName)) (not (not $was.commonName))) }}
  {{- end }}
{{- end }}
{{- if and $was.ETCD_PEER_TRUSTED_CA_FILE (ne $was.ETCD_PEER_TRUSTED_CA_FILE (get $will "ETCD_PEER_TRUSTED_CA_FILE")) }}
  {{- $needs = append $needs "The CA of its members would change. Set tls.peer.secret and tls.peer.keys.ca to the same CA." }}
{{- end }}
{{- $exact := list "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME" "ETCD_CLIENT_CRL_FILE" "ETCD_AUTH_TOKEN_TTL" }}
{{- range $exact }}
  {{- if ne (get $was .) (get $will .) }}
    {{- $needs = append $needs (printf "%s would change how clients authenticate. Keep it as it is, with `env` and `volumes`." .) }}
  {{- end }}
{{- end }}
{{- /* A pod is deleted before its successor can find that a file is missing. */}}
{{- range $variable, $path := $new }}
  {{- if and (regexMatch "^ETCD_.*_FILE$" $variable) $path (not (include "oxetcd.file" (list $namespace $path $storage))) }}
    {{- $needs = append $needs (printf "The file %s would be missing. Name an existing Secret, and one of its keys." $path) }}
  {{- end }}
{{- end }}

{{- if eq (get $old "ETCD_LOG_LEVEL") "info" }}{{ $_ := unset $old "ETCD_LOG_LEVEL" }}{{ end }}
{{- $compared := concat $exact (list "ETCD_AUTH_TOKEN" "ETCD_CLIENT_CERT_AUTH" "ETCD_TRUSTED_CA_FILE" "ETCD_ROOT_PASSWORD" "ETCD_ROOT_PASSWORD_FILE") }}
{{- $forScripts := "^ETCD_(ON_K8S|CLUSTER_DOMAIN|DISASTER_RECOVERY|START_FROM_SNAPSHOT|INIT_SNAPSHOT.*|INITIAL_CLUSTER.*|DISABLE_.*|CFG_.*|CONFIG_FILE)$" }}
{{- $inherited := include "oxetcd.resolvedSettings" (list $namespace (pick $container "envFrom")) | fromJson }}
{{- range $variable, $_ := $old }}
  {{- if not (or (hasKey $new $variable) (has $variable $compared) (regexMatch $forScripts $variable)) }}
    {{- if hasKey $inherited $variable }}
      {{- $needs = append $needs (printf "%s would be lost. Set envFrom to %s." $variable (toJson $container.envFrom)) }}
    {{- else if hasPrefix "ETCD_" $variable }}
      {{- $remedy := ternary "Set its counterpart under `tls`." "Add it to `env`, with an empty value to drop it." (regexMatch "_(AUTO_TLS|(CERT|KEY|CA)_FILE|CERT_AUTH)$" $variable) }}
      {{- $needs = append $needs (printf "%s would be lost. %s" $variable $remedy) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range list "ETCD_DATA_DIR" "ETCD_LISTEN_CLIENT_URLS" }}
  {{- if ne (get $old .) (get $new .) }}
    {{- $needs = append $needs (printf "%s would change from %s to %s. Keep it with `tls` or `flags`." . (get $old .) (get $new .)) }}
  {{- end }}
{{- end }}

{{- /* The user is named by the definition, assigned by the platform, or taken from the image. */}}
{{- $pod := include "oxetcd.pod" $root | fromYaml }}
{{- $wanted := $pod.securityContext | default dict }}
{{- $running := first $pods | default (dict "spec" $definition) }}
{{- $actual := dict }}
{{- range list $running.spec (first $running.spec.containers) }}
  {{- range $field, $value := pick (.securityContext | default dict) "runAsUser" "runAsGroup" "runAsNonRoot" "fsGroup" "supplementalGroups" "seccompProfile" }}
    {{- $_ := set $actual $field $value }}
  {{- end }}
{{- end }}
{{- $isNamed := or (hasKey ($definition.securityContext | default dict) "runAsUser") (hasKey ($container.securityContext | default dict) "runAsUser") }}
{{- $isAssigned := and (hasKey $actual "runAsUser") (not $isNamed) }}
{{- if and (not (hasKey $actual "runAsUser")) (regexMatch `(^|/)bitnami[a-z]*/etcd([:@]|$)` $container.image) }}
  {{- $_ := set $actual "runAsUser" 1001 }}
{{- end }}
{{- if not (hasKey $actual "runAsUser") }}
  {{- if not (hasKey (($values.pod).securityContext | default dict) "runAsUser") }}
    {{- $needs = append $needs (printf "Its pods name no user, so its files belong to that of the image. Read it with `kubectl -n %s exec %s-0 -- id`, and set runAsUser and fsGroup in pod.securityContext." $namespace $name) }}
  {{- end }}
{{- else if or
  (ternary (ne (int $wanted.runAsUser) (int $actual.runAsUser)) (not $isAssigned) (hasKey $wanted "runAsUser"))
  (and $f.openShift (hasKey $wanted "fsGroup") (ne (int $wanted.fsGroup) (int $actual.fsGroup))) }}
  {{- $needs = append $needs (printf "Its files belong to the user %d. Set pod.securityContext to %s." (int $actual.runAsUser) (toJson $actual)) }}
{{- end }}
{{- $account := $definition.serviceAccountName | default "default" }}
{{- if and $f.openShift
  (not (dig "metadata" "annotations" "openshift.io/scc" "" $running | regexMatch "^restricted(-v[0-9]+)?$"))
  (ne $account ($pod.serviceAccountName | default "default")) }}
  {{- $needs = append $needs (printf "OpenShift may permit its user only to its service account. Set pod.serviceAccountName=%s." $account) }}
{{- end }}

{{- with lookup "v1" "Service" $root.Release.Namespace $name }}
  {{- $spec := ($values.service).spec | default dict }}
  {{- $port := int (first .spec.ports).port }}
  {{- if or (ne .spec.type ($spec.type | default "ClusterIP")) (ne $port (int (include "oxetcd.facts" $root | fromYaml).port)) }}
    {{- $needs = append $needs (printf "Its Service has the type %s and the port %d. Keep them with service.spec." .spec.type $port) }}
  {{- end }}
  {{- range $field, $value := pick .spec "loadBalancerSourceRanges" "loadBalancerIP" "loadBalancerClass" "externalIPs" }}
    {{- if not (get $spec $field) }}
      {{- $needs = append $needs (printf "Its Service would change. Set service.spec.%s to %s." $field (toJson $value)) }}
    {{- end }}
  {{- end }}
  {{- if eq .spec.type "LoadBalancer" }}
    {{- $annotations := merge dict (($values.service).annotations | default dict) ($values.annotations | default dict) }}
    {{- range $key, $value := .metadata.annotations }}
      {{- if not (or (regexMatch `^(meta\.helm\.sh|kubectl\.kubernetes\.io)/` $key) (get $annotations $key) (and (hasKey $annotations $key) (not $value))) }}
        {{- $needs = append $needs (printf "Its load balancer might become public. Add %s to service.annotations." $key) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with (lookup "networking.k8s.io/v1" "NetworkPolicy" $root.Release.Namespace $name).spec }}
  {{- if not ($values.networkPolicy).enabled }}
    {{- $needs = append $needs "Its NetworkPolicy would be deleted. Set networkPolicy.enabled=true." }}
  {{- end }}
  {{- if and (or (not .ingress) (first .ingress).from) (not ($values.networkPolicy).clients) }}
    {{- $needs = append $needs "Its NetworkPolicy admits only some clients. Set networkPolicy.clients." }}
  {{- end }}
  {{- if and .egress (not ($values.networkPolicy).egress) }}
    {{- $needs = append $needs (printf "The members may depend on its egress rules. Set networkPolicy.egress to %s." (toJson .egress)) }}
  {{- end }}
{{- end }}

{{- with $needs }}{{ fail (printf "cannot take over %s yet:\n- %s" $name (join "\n- " .)) }}{{ end }}
{{- end }}
