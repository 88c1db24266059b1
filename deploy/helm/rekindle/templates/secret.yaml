{{- if not .Values.auth.existingSecret -}}
{{- $old := lookup "v1" "Secret" .Release.Namespace (include "rekindle.name" .) | dig "data" dict -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "rekindle.name" . }}
  labels: {{- include "rekindle.labels" . | nindent 4 }}
  annotations:
    {{- /* Like the volumes, it outlasts the release. And an upgrade to auth.existingSecret may name it. */}}
    helm.sh/resource-policy: keep
data:
  admin.token: {{ get $old "admin.token" | default (randAlphaNum 32 | b64enc) | quote }}
  {{- if include "rekindle.hasInitUsers" . }}
  {{- range include "rekindle.userKeys" . | trim | splitList " " }}
  {{- $password := get $old . | default (randAlphaNum 32 | b64enc) }}
  {{ . }}: {{ quote $password }}
  {{- if eq . "app.password" }}
  {{- $escaped := b64dec $password | replace "\n" "" | replace "\r" "" | urlquery | replace "+" "%20" }}
  {{- $scheme := ternary "redis" "rediss" (empty $.Values.tls.existingSecret) }}
  app.url: {{ printf "%s://app:%s@%s.%s.svc:6379" $scheme $escaped (include "rekindle.name" $) $.Release.Namespace | b64enc | quote }}
  proxy.url: {{ printf "redis://app:%s@127.0.0.1:%s" $escaped (include "rekindle.proxyPort" $) | b64enc | quote }}
  {{- end }}
  {{- end }}
  {{- else }}
  password: {{ get $old "password" | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
