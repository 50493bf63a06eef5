{{- /* Refuses, before anything has changed, what cannot be done. `helm template` finds no objects. */}}
{{- $f := include "oxetcd.facts" . | fromYaml }}
{{- $namespace := .Release.Namespace }}
{{- $members := int .Values.members }}
{{- $app := get $f.selector "app.kubernetes.io/name" }}
{{- $peers := printf "%s://%s" $f.peer.scheme $f.domain }}
{{- $orphan := printf "run `kubectl -n %s delete statefulset %s --cascade=orphan`, which leaves the pods running, and upgrade again" $namespace $f.name }}
{{- $moved := "the members have stored their peer URLs under %s, which cannot change to %s. Keep layout, clusterDomain and the peers' TLS as they were (tls.client may change), or uninstall the release and install it under another name with restoreFrom" }}
{{- $unmanaged := "the running pods cannot add or remove members. Upgrade with members=%d first, and scale afterwards" }}
{{- $podPart := `\$\(\w+\)\.|:2380$` }}

{{- /* The values alone. */}}
{{- if gt (len $f.name) 52 }}
  {{- fail (printf "the name %s has more than 52 characters, which the pods' labels cannot hold. Set fullnameOverride" $f.name) }}
{{- end }}
{{- range $side, $tls := pick $f "client" "peer" }}
  {{- if and $tls.auto $tls.secret }}
    {{- fail (printf "tls.%s.auto would ignore the Secret %s. Set only one of them" $side $tls.secret) }}
  {{- else if and $tls.requireCertificate (not $tls.ca) }}
    {{- fail (printf "without a CA, the %s port would accept certificates from every public CA. Set tls.%s.keys.ca" $side $side) }}
  {{- end }}
{{- end }}
{{- if and .Values.restoreFrom (not .Values.backup.url) (not (contains "/" .Values.restoreFrom)) }}
  {{- fail (printf "restoreFrom=%s needs a backup. Set backup.url, append @ and the URL of a backup to copy, or give a snapshot's URL or absolute path" .Values.restoreFrom) }}
{{- end }}
{{- if and (.Values.monitoring).rules (not .Values.monitoring.podMonitor) }}
  {{- fail "monitoring.rules would never fire, because they select the PodMonitor's job. Set monitoring.podMonitor=true" }}
{{- end }}

{{- /* The members' claims by ordinal. */}}
{{- $prefix := printf "data-%s-" $f.name }}
{{- $claims := dict }}
{{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
  {{- if and (regexMatch (printf "^%s[0-9]+$" $prefix) .metadata.name) (not .metadata.deletionTimestamp) }}
    {{- $_ := set $claims (trimPrefix $prefix .metadata.name) .metadata }}
  {{- end }}
{{- end }}

{{- $live := lookup "apps/v1" "StatefulSet" $namespace $f.name }}
{{- if $live }}
  {{- $old := include "oxetcd.liveSettings" $live | fromYaml }}
  {{- $selector := $live.spec.selector.matchLabels }}
  {{- if or (ne $live.spec.serviceName $f.headless) (ne (toJson $selector) (toJson $f.selector)) }}
    {{- $layout := ternary "bitnami" "bitnami-8" (hasKey $selector "app.kubernetes.io/component") }}
    {{- fail (printf "the selector %s and the Service %s of the StatefulSet cannot change. Set layout=%s, and keep nameOverride as it was" (toJson $selector) $live.spec.serviceName (ternary "oxetcd" $layout (hasSuffix "-peers" $live.spec.serviceName))) }}
  {{- end }}
  {{- $oldPeers := regexReplaceAll $podPart (get $old "ETCD_INITIAL_ADVERTISE_PEER_URLS") "" }}
  {{- if ne $oldPeers $peers }}
    {{- fail (printf $moved $oldPeers $peers) }}
  {{- end }}
  {{- if not $live.spec.volumeClaimTemplates }}
    {{- fail "the pods have no claims, so replacing them would lose the data. Save a snapshot, and install another release with restoreFrom" }}
  {{- end }}
  {{- $claim := (first $live.spec.volumeClaimTemplates).spec }}
  {{- $size := $claim.resources.requests.storage }}
  {{- if ne (include "oxetcd.bytes" $size) (include "oxetcd.bytes" .Values.storage.size) }}
    {{- fail (printf "Kubernetes cannot change a StatefulSet's claims. Set storage.size=%s. For another size, resize each claim, %s" $size $orphan) }}
  {{- end }}
  {{- $class := ternary ($claim.storageClassName | default "-") "" (hasKey $claim "storageClassName") }}
  {{- if ne $class (.Values.storage.className | default "") }}
    {{- fail (printf "Kubernetes cannot change a StatefulSet's claims. Set storage.className=%q. For another class, %s; then replace the volumes one at a time, which needs three members" $class $orphan) }}
  {{- end }}
  {{- if and .Values.restoreFrom $live.status.readyReplicas (ne .Values.restoreFrom (get $old "ETCD_RESTORE_FROM")) }}
    {{- fail "restoreFrom applies only to empty volumes, and this cluster is serving. To keep its data, set restoreFrom=''. To restore, uninstall the release, and install it under another name, which keeps its claims. Delete them only if you have verified the backup" }}
  {{- end }}
  {{- if and .Values.maintenance $live.spec.replicas (ne $members (int $live.spec.replicas)) }}
    {{- fail (printf "members cannot join or leave during maintenance. Set members=%d, and scale after maintenance=false" (int $live.spec.replicas)) }}
  {{- end }}
  {{- if and (not $live.spec.replicas) (hasKey $old "ETCD_AUTO_MEMBERSHIP") }}
    {{- /* Without the list, every claim may be a member's. */}}
    {{- $listed := 0 }}
    {{- with lookup "v1" "ConfigMap" $namespace (print $f.name "-bootstrap") | dig "data" "ETCD_INITIAL_CLUSTER" "" }}
      {{- $listed = splitList "," . | len }}
    {{- else }}
      {{- range keys $claims }}{{ $listed = max $listed (add1 .) }}{{ end }}
    {{- end }}
    {{- if lt $members $listed }}
      {{- fail (printf "members cannot be removed while no pod runs. First run `kubectl -n %s scale statefulset %s --replicas=%d`" $namespace $f.name $listed) }}
    {{- end }}
  {{- end }}
  {{- if not (hasKey $old "ETCD_AUTO_MEMBERSHIP") }}
    {{- if ne $members (int $live.spec.replicas) }}
      {{- fail (printf $unmanaged (int $live.spec.replicas)) }}
    {{- end }}
    {{- if $f.bitnami }}{{ include "oxetcd.checkTakeover" (list . $live $live.spec.template.spec) }}{{ end }}
  {{- end }}
  {{- if not $live.status.readyReplicas }}
    {{- /* To the hook, a pod without an address looks like one that has never existed. */}}
    {{- range untilStep $members (int $live.spec.replicas) 1 }}
      {{- $pod := printf "%s-%d" $f.name . }}
      {{- if and
        (lookup "v1" "PersistentVolumeClaim" $namespace (print "data-" $pod) | dig "spec" "volumeName" "")
        (not (lookup "v1" "Pod" $namespace $pod | dig "status" "podIP" "")) }}
        {{- fail (printf "%s may be a member, and cannot be removed while no pod is ready. Repair the cluster with members=%d first. To discard all of its data instead, uninstall it, delete its claims and install it again" $pod (int $live.spec.replicas)) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if ne $live.spec.podManagementPolicy "Parallel" }}
    {{- fail (print "the pods must start together, and Kubernetes cannot change podManagementPolicy. To change it, " $orphan) }}
  {{- end }}
{{- else }}
  {{- /* The release under another name. A parent chart may have other clusters. */}}
  {{- range (lookup "apps/v1" "StatefulSet" $namespace "").items }}
    {{- if and
      (eq (dig "annotations" "meta.helm.sh/release-name" "" .metadata) $.Release.Name)
      (eq (first .spec.template.spec.containers).name "etcd")
      (or $.Chart.IsRoot $f.bitnami (eq (dig "labels" "app.kubernetes.io/name" "" .metadata) $app)) }}
      {{- fail (printf "an empty cluster %s would replace this release's cluster. Set fullnameOverride=%s" $f.name .metadata.name) }}
    {{- end }}
  {{- end }}
  {{- /* The claims of an earlier installation. */}}
  {{- range $claims }}
    {{- $oldPeers := dig "annotations" "oxetcd/peers" "" . | splitList " " | last }}
    {{- $owner := dig "labels" "app.kubernetes.io/name" "" . }}
    {{- if and $oldPeers (ne $oldPeers $peers) }}
      {{- fail (printf $moved $oldPeers $peers) }}
    {{- else if and (not $oldPeers) (not $owner) }}
      {{- fail (printf "nothing tells which chart the claim %s is from. If it is empty or has this cluster's data, run `kubectl -n %s label pvc %s app.kubernetes.io/name=%s`. Otherwise, choose another release name" .name $namespace .name (ternary $app "oxetcd" $f.bitnami)) }}
    {{- else if and (not $oldPeers) (not $f.bitnami) (ne $owner "oxetcd") }}
      {{- fail (printf "the claim %s is from another chart, whose members have other peer URLs. Set layout=bitnami to take over Bitnami's, or choose another release name" .name) }}
    {{- end }}
  {{- end }}
  {{- /* The pods that Bitnami's StatefulSet has left, after a deletion with --cascade=orphan. */}}
  {{- if $f.bitnami }}
    {{- $pods := (include "oxetcd.livePods" . | fromJson).items }}
    {{- with first $pods }}
      {{- $old := include "oxetcd.settings" (first .spec.containers) | fromYaml }}
      {{- $oldPeers := regexReplaceAll $podPart (get $old "ETCD_INITIAL_ADVERTISE_PEER_URLS") "" }}
      {{- if ne $oldPeers $peers }}
        {{- fail (printf $moved $oldPeers $peers) }}
      {{- else if not (hasKey $old "ETCD_AUTO_MEMBERSHIP") }}
        {{- $listed := get $old "ETCD_INITIAL_CLUSTER" | splitList "," | len | max (len $pods) }}
        {{- if ne $members $listed }}{{ fail (printf $unmanaged $listed) }}{{ end }}
        {{- include "oxetcd.checkTakeover" (list $ dict .spec) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* A member cannot see the volumes that its list leaves out. */}}
{{- $inUse := list }}
{{- range until (int (($live.spec).replicas | default $members)) }}
  {{- with get $claims (toString .) }}{{ $inUse = append $inUse .creationTimestamp }}{{ end }}
{{- end }}
{{- if and $claims (not $inUse) (not $live) }}
  {{- fail (printf "an empty cluster would start beside the claims %s%s. Raise `members` to include them, or delete them" $prefix (keys $claims | sortAlpha | join (print " " $prefix))) }}
{{- else if and $inUse $live }}
  {{- $older := list }}
  {{- range $ordinal, $claim := $claims }}
    {{- if and (lt (int $ordinal) $members) (lt $claim.creationTimestamp (sortAlpha $inUse | first)) }}
      {{- $older = append $older (print $prefix $ordinal) }}
    {{- end }}
  {{- end }}
  {{- with $older }}
    {{- fail (printf "the claims %s are older than all that are in use, so they may hold another cluster. If the running cluster has your data, delete them and upgrade again. If it waits for their members, uninstall it, and install it with members=%d" (join " " .) $members) }}
  {{- end }}
{{- end }}

{{- /* A certificate's DER encoding holds its names as plain text. */}}
{{- if and $f.peer.secret (not $f.peer.issued) }}
  {{- $pem := lookup "v1" "Secret" $namespace $f.peer.secret | dig "data" (base $f.peer.cert) "" | b64dec }}
  {{- with regexFind "BEGIN CERTIFICATE-----[^-]+" $pem | splitList "-" | last | nospace | b64dec | lower }}
    {{- $certificate := . }}
    {{- range until $members }}
      {{- $host := printf "%s-%d.%s" $f.name . $f.domain }}
      {{- if not (or (contains $host $certificate) (contains (print "*." $f.domain) $certificate)) }}
        {{- fail (printf "the certificate in the Secret %s is not valid for the member %s. Renew it with the name *.%s" $f.peer.secret $host $f.domain) }}
      {{- end }}
    {{- end }}
  {{- else }}
    {{- /* Before the first installation, the Secret may be still to come. */}}
    {{- if $live }}
      {{- fail (printf "the Secret %s has no certificate under the key %s, so a member that restarts would not return. Create it, or correct tls.peer" $f.peer.secret (base $f.peer.cert)) }}
    {{- end }}
  {{- end }}
{{- end }}
