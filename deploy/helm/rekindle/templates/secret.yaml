{{- if not .Values.auth.existingSecret -}}
{{- $old := lookup "v1" "Secret" .Release.Namespace (include "rekindle.name" .) -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "rekindle.name" . }}
  labels: {{- include "rekindle.labels" . | nindent 4 }}
  annotations:
    {{- /* Like the volumes, it outlasts the release. And an upgrade to auth.existingSecret may name it. */}}
    helm.sh/resource-policy: keep
data:
  password: {{ dig "data" "password" (randAlphaNum 32 | b64enc) $old | quote }}
{{- end }}
