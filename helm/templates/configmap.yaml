# Every pod lists all pods as its peers. Empty servers create a cluster only if all their peers are
# empty too, so a single surviving volume prevents a second one. The list is not in the pod template,
# because scaling would then restart every server.
{{- $peers := list }}
{{- range until (int .Values.replicas) }}
  {{- $peers = append $peers (printf "%s-%d.%s:7080" (include "kotoba.name" $) . (include "kotoba.domain" $)) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kotoba.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "kotoba.selector" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep # it describes the volumes, which stay too
data:
  peers: {{ join "," $peers | quote }}
  replicas: {{ quote .Values.replicas }}
  partitionCount: {{ quote .Values.partitionCount }}
  replicationFactor: {{ quote .Values.replicationFactor }}
