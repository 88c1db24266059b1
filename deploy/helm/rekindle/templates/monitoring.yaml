{{- $name := include "rekindle.name" . -}}
{{- if .Values.metrics.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (include "rekindle.labels" . | fromYaml) .Values.metrics.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "rekindle.selector" . | nindent 6 }}
      app.kubernetes.io/component: pods
  endpoints:
    {{- range ternary (list "admin" "sentinel-admin") (list "admin") (eq .Values.layout "sentinel") }}
    - port: {{ . }}
      interval: {{ $.Values.metrics.serviceMonitor.interval }}
      {{- /* The rules and the dashboards expect these two labels. */}}
      relabelings:
        - {action: replace, targetLabel: job, replacement: rekindle}
        - {action: replace, targetLabel: group, replacement: {{ $.Release.Namespace }}/{{ $name }}}
      authorization:
        credentials: {{ include "rekindle.token" $ }}
      {{- with $.Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}.{{ $.Release.Namespace }}.svc
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
        {{- if $.Values.tls.authClients }}
        cert: {secret: {name: {{ quote . }}, key: tls.crt}}
        keySecret: {name: {{ quote . }}, key: tls.key}
        {{- end }}
      {{- end }}
    {{- end }}
{{- end }}
{{- if .Values.metrics.rules.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{- merge (include "rekindle.labels" . | fromYaml) .Values.metrics.rules.labels | toYaml | nindent 4 }}
spec: {{- .Files.Get "files/rules.yml" | nindent 2 }}
{{- end }}
