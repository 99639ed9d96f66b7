{{- if .Values.monitoring.enabled }}
{{- $labels := merge (include "kotoba.selector" . | fromYaml) .Values.monitoring.labels -}}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "kotoba.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "kotoba.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: https
      scheme: https
      tlsConfig:
        # Every pod answers to this name, and never with the clients' certificate.
        serverName: {{ include "kotoba.name" . }}-0.{{ include "kotoba.domain" . }}
        ca:
          secret: {name: {{ include "kotoba.tlsSecret" . }}, key: ca.crt}
      authorization:
        credentials:
          name: {{ required "monitoring needs monitoring.keySecret" .Values.monitoring.keySecret }}
          key: key
      relabelings:
        - {action: replace, targetLabel: job, replacement: kotoba} # as the alerts expect
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "kotoba.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{ toJson $labels }}
spec: {{- required "alerts.yml must link to monitoring/alerts.yml" (.Files.Get "alerts.yml" | fromYaml).groups | dict "groups" | toYaml | nindent 2 }}
{{- end }}
