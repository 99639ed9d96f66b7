{{- /* Refuses values that would lose data, split the cluster, or silently have no effect. */}}
{{- $name := include "kotoba.name" . }}
{{- $namespace := .Release.Namespace }}

{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,38}[a-z0-9])?$" $name) }}
  {{- fail (printf "the name %s must have at most 40 letters, digits and hyphens, and start with a letter: rename the release, or set fullnameOverride" $name) }}
{{- end }}

{{- with .Values.podDisruptionBudget }}
  {{- $spare := div (sub (min $.Values.replicas $.Values.replicationFactor) 1) 2 | max 1 }}
  {{- if gt (int .maxUnavailable) $spare }}
    {{- fail (printf "evictions could stop a majority of a partition's replicas: set podDisruptionBudget.maxUnavailable to at most %d" $spare) }}
  {{- end }}
{{- end }}

{{- /* With a connection to the cluster, even an empty list has fields. */}}
{{- $claims := lookup "v1" "PersistentVolumeClaim" $namespace "" }}
{{- if and (not $claims) (not (and .Values.auth.existingSecret .Values.tls.existingSecret)) }}
  {{- fail "without access to the cluster, as in helm template or Argo CD, each rendering would generate another password and authority: set auth.existingSecret and tls.existingSecret" }}
{{- end }}

{{- $owners := list }}
{{- range $claims.items }}
  {{- if eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "kotoba" }}
    {{- $owners = append $owners (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) }}
  {{- end }}
{{- end }}
{{- $servers := lookup "apps/v1" "StatefulSet" $namespace $name }}

{{- if and .Release.IsUpgrade (not $servers) }}
  {{- range uniq $owners }}
    {{- $annotations := dig "metadata" "annotations" dict (lookup "apps/v1" "StatefulSet" $namespace .) }}
    {{- if and (eq (get $annotations "meta.helm.sh/release-name") $.Release.Name) (eq (dig "kotoba/chart" $.Chart.Name $annotations) $.Chart.Name) }}
      {{- fail (printf "this would replace the cluster %s with an empty one named %s: set fullnameOverride=%s" . $name .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if has $name $owners }}
  {{- if not (or .Values.auth.existingSecret (lookup "v1" "Secret" $namespace (print $name "-auth"))) }}
    {{- fail "the volumes hold a cluster that would ignore a newly generated password: name a Secret with its credentials in auth.existingSecret" }}
  {{- end }}
  {{- with (lookup "v1" "ConfigMap" $namespace $name).data }}
    {{- range $key, $fixed := pick . "partitionCount" "replicationFactor" }}
      {{- if ne (int $fixed) (int (get $.Values $key)) }}
        {{- fail (printf "%s is fixed at %s: to change it, restore a backup into another release" $key $fixed) }}
      {{- end }}
    {{- end }}
    {{- if lt (int $.Values.replicas) (int .replicas) }}
      {{- if not $servers }}
        {{- fail (printf "the volumes hold a cluster of %s servers: start it with replicas=%s, then scale down" .replicas .replicas) }}
      {{- else if $.Values.maintenance }}
        {{- fail "servers cannot hand over their data in maintenance mode: end it, then scale down" }}
      {{- else if lt (int $.Values.replicas) (int .replicationFactor) }}
        {{- fail (printf "replicas cannot fall below the replication factor of %s" .replicationFactor) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- else if not $servers }}
  {{- range uniq $owners }}
    {{- if not (lookup "apps/v1" "StatefulSet" $namespace .) }}
      {{- fail (printf "this would start an empty cluster beside the volumes of the uninstalled release %s: install under that name, delete them, or use another namespace" .) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- with dig "metadata" "annotations" "kotoba/storage" "" $servers }}
  {{- if ne . (toJson $.Values.storage) }}
    {{- fail (printf "a StatefulSet cannot change its storage from %s: see docs/operate/kubernetes.md#enlarge-the-volumes" .) }}
  {{- end }}
{{- end }}
