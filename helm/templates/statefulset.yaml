{{- $domain := include "kotoba.domain" . }}
{{- /* With --reuse-values, Helm omits the defaults that values.yaml has gained since the installation. */}}
{{- $stopWait := hasKey .Values "stopWaitSeconds" | ternary .Values.stopWaitSeconds 180 }}
{{- $probes := .Values.probes | default dict -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "kotoba.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "kotoba.selector" . | nindent 4 }}
  annotations:
    kotoba/storage: {{ toJson .Values.storage | quote }} # for checks.yaml
    kotoba/chart: {{ quote .Chart.Name }} # the alias of a dependency
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "kotoba.name" . }}-servers
  podManagementPolicy: Parallel # no server is ready before the others have started
  {{- with .Values.updateStrategy }}
  {{- /* The null removes the partition that Kubernetes has filled in, which OnDelete forbids. */}}
  updateStrategy: {type: {{ .type | default "RollingUpdate" }}, rollingUpdate: {{ toJson .rollingUpdate }}}
  {{- end }}
  selector:
    matchLabels: {{- include "kotoba.selector" . | nindent 6 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
  template:
    metadata:
      labels: {{- include "kotoba.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- /* The file is part of the pod, so a faulty change stops at the first server. */}}
      {{- $oidc := empty .Values.oidc | ternary dict (dict "kotoba/oidc" .Values.oidc) }}
      annotations: {{ merge $oidc (.Values.podAnnotations | default dict) | toJson }}
    spec:
      {{- include "kotoba.pod" . | nindent 6 }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ add 60 $stopWait }} # a minute for preStop, and for the requests in flight
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        {{- range $key, $otherwise := dict "kubernetes.io/hostname" "DoNotSchedule" "topology.kubernetes.io/zone" "ScheduleAnyway" }}
        - topologyKey: {{ $key }}
          whenUnsatisfiable: {{ $otherwise }}
          maxSkew: 1
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "kotoba.selector" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      volumes:
        - name: auth
          secret:
            secretName: {{ include "kotoba.authSecret" . }}
            items: [{key: admin-key, path: admin-key}]
        - name: tls
          secret:
            secretName: {{ include "kotoba.tlsSecret" . }}
            items: # without the key of the authority
              - {key: ca.crt, path: ca.crt}
              - {key: tls.crt, path: tls.crt}
              - {key: tls.key, path: tls.key}
        {{- with .Values.tls.clientSecret }}
        - name: client-tls
          secret:
            secretName: {{ quote . }}
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
        {{- end }}
        {{- if .Values.oidc }}
        - name: oidc
          downwardAPI:
            items: [{path: oidc.conf, fieldRef: {fieldPath: "metadata.annotations['kotoba/oidc']"}}]
        {{- end }}
        {{- with .Values.tmpSize }}
        - {name: tmp, emptyDir: {sizeLimit: {{ . }}}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      containers:
        - name: server
          {{- include "kotoba.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          ports:
            - {name: https, containerPort: 8080}
            - {name: bolt, containerPort: 7687}
            - {name: peers, containerPort: 7080}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: auth, mountPath: /auth, readOnly: true}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- if .Values.tls.clientSecret }}
            - {name: client-tls, mountPath: /client-tls, readOnly: true}
            {{- end }}
            {{- if .Values.oidc }}
            - {name: oidc, mountPath: /oidc, readOnly: true}
            {{- end }}
            {{- if .Values.tmpSize }}
            - {name: tmp, mountPath: /tmp}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- if .Values.maintenance }}
          command: [sh, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
          {{- else }}
          startupProbe: # the conversion of an old data folder may take hours
            httpGet: {scheme: HTTPS, port: https, path: /livez}
            {{- merge dict ($probes.startup | default dict) (dict "periodSeconds" 2 "timeoutSeconds" 5 "failureThreshold" 10800) | toYaml | nindent 12 }}
          livenessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /livez}
            terminationGracePeriodSeconds: 60 # a server that hangs is of no use to the others
            {{- merge dict ($probes.liveness | default dict) (dict "timeoutSeconds" 10 "failureThreshold" 6) | toYaml | nindent 12 }}
          readinessProbe:
            httpGet: {scheme: HTTPS, port: https, path: /readyz/caught-up}
            {{- merge dict ($probes.readiness | default dict) (dict "periodSeconds" 2 "timeoutSeconds" 5) | toYaml | nindent 12 }}
          {{- end }}
          lifecycle:
            preStop: # serves until the Service has stopped sending connections
              sleep: {seconds: 5}
          {{- with .Values.envSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          env:
            - name: KOTOBA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: KOTOBA_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            - name: KOTOBA_MEMORY_BYTES_MAX
              valueFrom: {resourceFieldRef: {resource: limits.memory}}
            {{- range list "peers" "partitionCount" "replicationFactor" }}
            - name: KOTOBA_{{ snakecase . | upper }}
              valueFrom: {configMapKeyRef: {name: {{ include "kotoba.name" $ }}, key: {{ . }}}}
            {{- end }}
            - name: KOTOBA_AUTH_PASSWORD # the prefix withholds it from plugins
              valueFrom: {secretKeyRef: {name: {{ include "kotoba.authSecret" . }}, key: password}}
            - {name: KOTOBA_AUTH, value: "neo4j/$(KOTOBA_AUTH_PASSWORD)"}
            - {name: KOTOBA_ADMIN_KEY_FILE, value: /auth/admin-key}
            {{- if .Values.oidc }}
            - {name: KOTOBA_OIDC_FILE, value: /oidc/oidc.conf}
            {{- end }}
            # A folder of its own, because the server cannot make the volume's root private.
            - {name: KOTOBA_DATA_DIR, value: /data/store}
            - {name: KOTOBA_ADDRESS, value: "0.0.0.0:8080"}
            - {name: KOTOBA_PEER_ADDRESS, value: "0.0.0.0:7080"}
            - {name: KOTOBA_BOLT_ADDRESS, value: "0.0.0.0:7687"}
            - {name: KOTOBA_ADVERTISE, value: "$(KOTOBA_NODE_ID).{{ $domain }}:8080"}
            {{- with .Values.service.externalHost }}
            - {name: KOTOBA_BOLT_ADVERTISE, value: "{{ . }}:7687"}
            {{- end }}
            - {name: KOTOBA_BOLT_ROUTING, value: {{ .Values.service.routing | default "dialled" }}}
            - {name: KOTOBA_ALLOWED_HOSTS, value: {{ include "kotoba.hosts" . | quote }}}
            - {name: KOTOBA_FORWARD, value: "true"}
            - {name: KOTOBA_STOP_WAIT_MS, value: {{ mul 1000 $stopWait | quote }}}
            - {name: KOTOBA_TLS_CA, value: /tls/ca.crt}
            - {name: KOTOBA_TLS_CERT, value: /tls/tls.crt}
            - {name: KOTOBA_TLS_KEY, value: /tls/tls.key}
            - {name: KOTOBA_TLS_SHARED_NAME, value: "*.{{ $domain }}"}
            {{- if .Values.tls.clientSecret }}
            - {name: KOTOBA_CLIENT_TLS_CERT, value: /client-tls/tls.crt}
            - {name: KOTOBA_CLIENT_TLS_KEY, value: /client-tls/tls.key}
            {{- end }}
            # For `kubectl exec POD -- kotoba`.
            - {name: KOTOBA_URL, value: "https://$(KOTOBA_ADVERTISE)"}
            - {name: KOTOBA_KEY_FILE, value: /auth/admin-key}
            {{- range $name, $value := .Values.env }}
            - {name: {{ quote $name }}, value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}}
            {{- end }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
