{{- /* Generated once. Later renderings copy what the cluster has, also after an uninstall. */}}
{{- if not .Values.auth.existingSecret }}
{{- $name := include "kotoba.authSecret" . }}
{{- $new := dict "password" (randAlphaNum 24 | b64enc) "admin-key" (randAlphaNum 48 | b64enc) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "kotoba.selector" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data: {{ (lookup "v1" "Secret" .Release.Namespace $name).data | default $new | toJson }}
{{- end }}

{{- if not .Values.tls.existingSecret }}
{{- $name := include "kotoba.tlsSecret" . }}
{{- $old := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $data := $old.data }}
{{- $hosts := printf "*.%s,%s" (include "kotoba.domain" .) (include "kotoba.hosts" .) }}
{{- $issuedFor := printf "%d %s" (int .Values.tls.serial) $hosts }}
{{- if ne $issuedFor (dig "metadata" "annotations" "kotoba/issued-for" "" $old) }}
  {{- $authority := "" }}
  {{- if $data }}
    {{- $authority = buildCustomCert (get $data "ca.crt") (get $data "ca.key") }}
  {{- else }}
    {{- $authority = genCA (print "kotoba authority of " (include "kotoba.name" .)) 3650 }}
  {{- end }}
  {{- $issued := genSignedCert (include "kotoba.name" .) (list "127.0.0.1") (splitList "," $hosts | compact) 365 $authority }}
  {{- $data = dict "ca.crt" (b64enc $authority.Cert) "ca.key" (b64enc $authority.Key) "tls.crt" (b64enc $issued.Cert) "tls.key" (b64enc $issued.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "kotoba.selector" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    kotoba/issued-for: {{ quote $issuedFor }}
data: {{ toJson $data }}
{{- end }}
