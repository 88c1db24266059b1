{{- $name := include "rekindle.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "rekindle.labels" . | nindent 4 }}
  {{- /* checks.yaml compares an upgrade with these. */}}
  annotations:
    layout: {{ .Values.layout }}
    pods: {{ include "rekindle.pods" . | quote }}
    shards: {{ .Values.cluster.shards | quote }}
    size: {{ .Values.persistence.size | quote }}
    domain: {{ include "rekindle.domain" . }}
    tls: {{ empty .Values.tls.existingSecret | not | quote }}
    chart: {{ .Template.BasePath | quote }}
    setUp: {{ include "rekindle.setUp" . | quote }}
spec:
  serviceName: {{ $name }}-pods
  replicas: {{ include "rekindle.pods" . }}
  {{- /* No pod is ready before the others run. Updates still take one pod at a time. */}}
  podManagementPolicy: Parallel
  updateStrategy: {type: {{ .Values.updateStrategy | default "RollingUpdate" }}}
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "rekindle.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "rekindle.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ include "rekindle.checksum" . }}
        kubectl.kubernetes.io/default-container: server
        {{- with include "rekindle.podAnnotations" (list . (add .Values.drainSeconds 25)) }}
        {{- . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: {{ (.Values.serviceAccount).automountToken | default false }}
      {{- with include "rekindle.account" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext: {{- include "rekindle.podSecurityContext" . | nindent 8 }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
      {{- if $value }}
      {{- dict $key $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- if and .Values.zones (not .Values.topologySpreadConstraints) }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "rekindle.selector" . | nindent 14 }}
      {{- end }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{- toYaml . | nindent 10 }}
        {{- end }}
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "rekindle.selector" . | fromYaml)) }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 12 }}
          {{- end }}
      containers:
        - name: server
          command: [sh, /etc/rekindle/server.sh]
          {{- include "rekindle.container" (list . "admin") | nindent 10 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          ports:
            - {name: redis, containerPort: 6379}
            - {name: admin, containerPort: 9121}
            {{- if eq .Values.layout "cluster" }}
            - {name: bus, containerPort: 16379}
            {{- else }}
            - {name: primary, containerPort: 6380}
            {{- if ne .Values.layout "quorum" }}
            - {name: waiting, containerPort: 9122}
            {{- end }}
            {{- end }}
        {{- if eq .Values.layout "sentinel" }}
        - name: sentinel
          command: [sh, /etc/rekindle/sentinel.sh]
          {{- include "rekindle.container" (list . "sentinel-admin") | nindent 10 }}
          resources: {{- toYaml .Values.sentinel.resources | nindent 12 }}
          ports:
            - {name: sentinel, containerPort: 26379}
            - {name: sentinel-admin, containerPort: 9123}
        {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 8Mi}
        - name: config
          configMap: {name: {{ $name }}}
        {{- $keys := list (include "rekindle.passwordKey" .) }}
        - name: password
          secret:
            secretName: {{ include "rekindle.secret" . | quote }}
            {{- if eq .Values.layout "quorum" }}
            {{- $keys = include "rekindle.userKeys" . | trim | splitList " " | concat $keys | uniq }}
            optional: true
            {{- end }}
            items:
              {{- range $keys }}
              - {key: {{ quote . }}, path: {{ quote . }}}
              {{- end }}
        {{- with .Values.auth.aclSecret }}
        - name: acl
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size | quote }}}
