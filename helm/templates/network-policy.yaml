{{- if (.Values.networkPolicy).enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "kotoba.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "kotoba.selector" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "kotoba.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "kotoba.selector" . | nindent 14 }}
    - ports: [{port: 8080}]
      from:
        - podSelector:
            matchLabels: {batch.kubernetes.io/job-name: {{ include "kotoba.name" . }}-scale-down}
    - ports: [{port: 8080}, {port: 7687}]
      {{- with .Values.networkPolicy.clients }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
