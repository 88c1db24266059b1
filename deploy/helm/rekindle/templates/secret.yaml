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
  {{ quote . }}: {{ quote $password }}
  {{- $user := trimSuffix ".password" . }}
  {{- $app := get ($.Values.applications | default dict) $user | default dict }}
  {{- if or $app (eq $user "app") }}
  {{- $login := print $user ":" (b64dec $password | replace "\n" "" | replace "\r" "" | urlquery | replace "+" "%20") }}
  {{- $path := ternary "" (print "/" (int $app.database)) (empty $app.database) }}
  {{- $scheme := ternary "redis" "rediss" (empty $.Values.tls.existingSecret) }}
  {{ $user }}.url: {{ printf "%s://%s@%s.%s.svc:6379%s" $scheme $login (include "rekindle.name" $) $.Release.Namespace $path | b64enc | quote }}
  {{ if $app }}{{ $user }}.{{ end }}proxy.url: {{ printf "redis://%s@127.0.0.1:%s%s" $login (include "rekindle.proxyPort" $) $path | b64enc | quote }}
  {{- end }}
  {{- end }}
  {{- else }}
  password: {{ get $old "password" | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
