{{- $urls := list }}
{{- range until (min .Values.replicas 3 | int) }}
  {{- $urls = append $urls (printf "https://%s-%d.%s:8080" (include "kotoba.name" $) . (include "kotoba.domain" $)) }}
{{- end }}
{{- $job := .Values.scaleDown | default dict }}
{{- /*
An upgrade that is known to keep every pod needs no job, except to replace one that may still be removing servers.
A rollback always does, since it may start from any revision.
*/}}
{{- $events := "pre-upgrade,pre-rollback" }}
{{- with (lookup "v1" "ConfigMap" .Release.Namespace (include "kotoba.name" .)).data }}
  {{- $earlier := lookup "batch/v1" "Job" $.Release.Namespace (print (include "kotoba.name" $) "-scale-down") }}
  {{- if and (ge (int $.Values.replicas) (int .replicas)) (not $earlier) }}
    {{- $events = "pre-rollback" }}
  {{- end }}
{{- end -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "kotoba.name" . }}-scale-down
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "kotoba.selector" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template: # without the servers' labels, so that no Service selects it
    metadata:
      labels: {{ $job.podLabels | default dict | toJson }}
      annotations: {{ $job.podAnnotations | default dict | toJson }}
    spec:
      {{- include "kotoba.pod" . | nindent 6 }}
      {{- with $job.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      restartPolicy: Never
      # Optional, because Argo CD runs this job before the first installation too.
      volumes:
        - name: auth
          secret:
            secretName: {{ include "kotoba.authSecret" . }}
            items: [{key: admin-key, path: admin-key}]
            optional: true
        - name: tls
          secret:
            secretName: {{ include "kotoba.tlsSecret" . }}
            items: [{key: ca.crt, path: ca.crt}]
            optional: true
      containers:
        - name: scale-down
          {{- include "kotoba.container" . | nindent 10 }}
          command: [sh, -euc, {{ .Files.Get "scale-down.sh" | toJson }}]
          resources:
            {{- with $job.resources }}
            {{- toYaml . | nindent 12 }}
            {{- else }}
            requests: {cpu: 100m, memory: 128Mi}
            limits: {memory: 256Mi}
            {{- end }}
          volumeMounts:
            - {name: auth, mountPath: /auth, readOnly: true}
            - {name: tls, mountPath: /tls, readOnly: true}
          env:
            - name: CURRENT
              valueFrom: {configMapKeyRef: {name: {{ include "kotoba.name" . }}, key: replicas, optional: true}}
            - {name: WANTED, value: {{ quote .Values.replicas }}}
            - {name: REPLICATION_FACTOR, value: {{ quote .Values.replicationFactor }}}
            - {name: RELEASE, value: {{ quote (include "kotoba.name" .) }}}
            - {name: KOTOBA_URL, value: {{ join "," $urls | quote }}}
            - {name: KOTOBA_KEY_FILE, value: /auth/admin-key}
            - {name: KOTOBA_TLS_CA, value: /tls/ca.crt}
