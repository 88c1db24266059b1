{{- if ne .Values.layout "single" }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "rekindle.name" . }}
  labels: {{- include "rekindle.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "rekindle.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "rekindle.name" . }}
  labels: {{- include "rekindle.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "rekindle.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "rekindle.selector" . | nindent 14 }}
        {{- if (.Values.archive).enabled }}
        - podSelector:
            matchLabels: {{- include "rekindle.archiver" . | nindent 14 }}
        {{- end }}
    - ports: [{port: 6379}, {port: 6380}, {port: 26379}, {port: 9121}, {port: 9123}]
      {{- with .Values.networkPolicy.from }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
