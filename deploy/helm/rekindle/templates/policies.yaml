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
    {{- /* A mesh carries its clients to the port of its proxy. */}}
    {{- $tunnel := get (dict "istio-ambient" 15008 "linkerd" 4143) (toString .Values.mesh) }}
    - ports:
        {{- range concat (list 6379 6380 26379 9121 9123 $tunnel) (.Values.networkPolicy.extraPorts | default list) | compact }}
        - port: {{ . }}
        {{- end }}
      {{- with .Values.networkPolicy.from }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if eq (toString .Values.mesh) "istio-ambient" }}
    {{- /* Istio gives the kubelet's probes these addresses. */}}
    - from:
        - ipBlock: {cidr: 169.254.7.127/32}
        - ipBlock: {cidr: "fd16:9254:7127:1337:ffff:ffff:ffff:ffff/128"}
    {{- end }}
{{- end }}
