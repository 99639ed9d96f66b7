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
  sessionAffinity: {{ .Values.service.sessionAffinity | default (eq .Values.service.type "ClusterIP" | ternary "ClientIP" "None") }}
  selector: {{- include "kotoba.selector" . | nindent 4 }}
  ports:
    - {name: https, port: 8080}
    - {name: bolt, port: 7687}
