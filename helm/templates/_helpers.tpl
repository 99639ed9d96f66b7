{{/* All names derive from the release's name alone, so that no value can orphan the volumes. */}}

{{- define "kotoba.selector" -}}
app.kubernetes.io/name: kotoba
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The domain of the pods. The resolver's search list adds the cluster's domain. */}}
{{- define "kotoba.domain" -}}
{{ .Release.Name }}-servers.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The names by which clients reach the client Service, separated by commas. */}}
{{- define "kotoba.hosts" -}}
{{- $service := printf "%s.%s" .Release.Name .Release.Namespace }}
{{- $inside := list .Release.Name $service (print $service ".svc") (print $service ".svc.cluster.local") }}
{{- concat $inside (list "localhost" .Values.service.externalHost) | compact | join "," }}
{{- end }}

{{- define "kotoba.authSecret" -}}
{{ .Values.auth.existingSecret | default (print .Release.Name "-auth") }}
{{- end }}

{{- define "kotoba.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (print .Release.Name "-tls") }}
{{- end }}

{{/* The parts of a pod that the servers and the scale-down job have in common. */}}
{{- define "kotoba.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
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
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
