{{/*
The name from which all others derive. Another name means other volumes, so it must never change.

A dependency adds its own name to the release's, which its parent uses. Up to 0.4.0 it did not, and such a
release is known by its ConfigMap. Without access to the cluster, only a value that 0.4.0 refused rules it out.
*/}}
{{- define "kotoba.name" -}}
{{- $suffix := .Values.nameOverride }}
{{- if not (or $suffix .Values.fullnameOverride .Chart.IsRoot) }}
  {{- $earlier := lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
  {{- if ne (dig "metadata" "labels" "app.kubernetes.io/name" "" $earlier) "kotoba" }}
    {{- if or (hasKey .Values "enabled") (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "") }}
      {{- $suffix = lower .Chart.Name | replace "_" "-" }}
    {{- end }}
  {{- end }}
{{- end }}
{{- .Values.fullnameOverride | default (list .Release.Name $suffix | compact | join "-") }}
{{- end }}

{{- define "kotoba.selector" -}}
app.kubernetes.io/name: kotoba
app.kubernetes.io/instance: {{ include "kotoba.name" . | quote }}
{{- end }}

{{/* The domain of the pods. The resolver's search list adds the cluster's domain. */}}
{{- define "kotoba.domain" -}}
{{ include "kotoba.name" . }}-servers.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The names by which clients reach the client Service, separated by commas. */}}
{{- define "kotoba.hosts" -}}
{{- $service := printf "%s.%s" (include "kotoba.name" .) .Release.Namespace }}
{{- $inside := list (include "kotoba.name" .) $service (print $service ".svc") (print $service ".svc.cluster.local") }}
{{- concat $inside (list "localhost" .Values.service.externalHost) (.Values.service.extraHosts | default list) | compact | join "," }}
{{- end }}

{{- define "kotoba.authSecret" -}}
{{ .Values.auth.existingSecret | default (print (include "kotoba.name" .) "-auth") }}
{{- end }}

{{- define "kotoba.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (print (include "kotoba.name" .) "-tls") }}
{{- end }}

{{/* The parts of a pod that the servers and the scale-down job have in common. */}}
{{- define "kotoba.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  {{- with .Values.podSecurityContext }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
  {{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "kotoba.container" -}}
{{- $repository := required "set image.repository: no image is published, so build and push one" .Values.image.repository -}}
image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  {{- with .Values.securityContext }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
  {{- end }}
{{- end }}
