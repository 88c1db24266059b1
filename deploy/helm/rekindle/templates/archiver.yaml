{{- /* `--reuse-values` from an earlier chart has no archive. */ -}}
{{- if (.Values.archive).enabled -}}
{{- $name := include "rekindle.name" . -}}
{{- $own := include "rekindle.archiverName" . -}}
{{- $archive := .Values.archive -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $own }}
  labels: {{- merge (include "rekindle.archiver" . | fromYaml) (include "rekindle.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  serviceName: {{ $own }}
  replicas: 1
  {{- /* An update then replaces a pod that keeps failing, too. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "rekindle.archiver" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "rekindle.archiver" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      {{- with include "rekindle.podAnnotations" (list . 10) }}
      annotations: {{- . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: {{ (.Values.serviceAccount).automountToken | default false }}
      {{- with include "rekindle.account" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      enableServiceLinks: false
      securityContext: {{- include "rekindle.podSecurityContext" . | nindent 8 }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{- dict $key $value | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with .Values.nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - name: archiver
          image: {{ .Values.image | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          workingDir: /data
          command:
            - sh
            - -c
            {{- /* The archiver finds the other pods through the first one that takes a connection. */}}
            {{- /* Any majority has one of a quorum's first three pods, so a new size need not restart the archiver. */}}
            - |
              trap "exit 0" TERM
              {{- if eq .Values.layout "quorum" }}
              if [ -z "${REDISCLI_AUTH+set}" ]; then
                export REDISCLI_AUTH="$(printf %s "$ARCHIVER_PASSWORD" | tr -d "\r\n")"
                set -- "$@" --user=archiver
              fi
              {{- end }}
              while true; do
                for number in $(seq 0 {{ eq .Values.layout "quorum" | ternary 2 (sub (include "rekindle.pods" . | int) 1) }}); do
                  host={{ $name }}-$number.{{ include "rekindle.domain" . }}
                  if nc -w 2 "$host" 6379 -e true; then exec rekindle archive run "$host:6379" "$@"; fi
                done
                echo "Waiting for a server"
                sleep 2
              done
            - sh
            - {{ $archive.destination | default "/data/archive" | quote }}
            - --spool=/data/spool
            {{- with $archive.keep }}
            - --keep={{ . }}
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            - --tls
            - --cacert=/etc/rekindle-tls/ca.crt
            - --cert=/etc/rekindle-tls/tls.crt
            - --key=/etc/rekindle-tls/tls.key
            {{- end }}
            {{- range $archive.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: REDISCLI_AUTH, valueFrom: {{ include "rekindle.password" . }}}
            {{- if eq .Values.layout "quorum" }}
            - name: ARCHIVER_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "rekindle.secret" . | quote }}, key: archiver.password, optional: true}}
            {{- else if eq .Values.layout "sentinel" }}
            - {name: REKINDLE_SENTINEL_AUTH, valueFrom: {{ include "rekindle.password" . }}}
            {{- end }}
          {{- with $archive.existingSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          resources: {{- toYaml ($archive.resources | default dict) | nindent 12 }}
          volumeMounts:
            - {name: archive, mountPath: /data}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /etc/rekindle-tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- $volumes := .Values.extraVolumes | default list }}
      {{- with .Values.tls.existingSecret }}
      {{- $volumes = append $volumes (dict "name" "tls" "secret" (dict "secretName" .)) }}
      {{- end }}
      volumes: {{- toYaml $volumes | nindent 8 }}
  volumeClaimTemplates:
    - metadata: {name: archive}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with ($archive.persistence).storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ ($archive.persistence).size | default "8Gi" | quote }}}
{{- end }}
