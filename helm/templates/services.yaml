# Gives each pod a name. Servers must find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kotoba.name" . }}-servers
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "kotoba.selector" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "kotoba.selector" . | nindent 4 }}
  ports:
    - {name: peers, port: 7080}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kotoba.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "kotoba.selector" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  sessionAffinity: {{ .Values.service.sessionAffinity | default (eq .Values.service.type "LoadBalancer" | ternary "None" "ClientIP") }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "kotoba.selector" . | nindent 4 }}
  ports:
    - {name: https, port: 8080{{ with (.Values.service.nodePorts).https }}, nodePort: {{ . }}{{ end }}}
    - {name: bolt, port: 7687{{ with (.Values.service.nodePorts).bolt }}, nodePort: {{ . }}{{ end }}}
