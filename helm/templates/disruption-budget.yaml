{{- $budget := .Values.podDisruptionBudget | default dict }}
{{- if dig "enabled" true $budget -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "kotoba.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "kotoba.selector" . | nindent 4 }}
spec:
  maxUnavailable: {{ dig "maxUnavailable" 1 $budget }}
  {{- with $budget.unhealthyPodEvictionPolicy }}
  unhealthyPodEvictionPolicy: {{ . }}
  {{- end }}
  selector:
    matchLabels: {{- include "kotoba.selector" . | nindent 6 }}
{{- end }}
