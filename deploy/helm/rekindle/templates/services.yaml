{{- $name := include "rekindle.name" . -}}
{{- $layout := .Values.layout -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "rekindle.labels" . | nindent 4 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  {{- range $key, $value := pick .Values.service "ipFamilyPolicy" "ipFamilies" "loadBalancerSourceRanges" }}
  {{- if $value }}
  {{- dict $key $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  selector: {{- include "rekindle.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: {{ ternary "redis" "primary" (eq $layout "cluster") }}}
    {{- if eq $layout "sentinel" }}
    - {name: sentinel, port: 26379, targetPort: sentinel}
    {{- end }}
{{- if ne $layout "cluster" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-read
  labels: {{- include "rekindle.labels" . | nindent 4 }}
spec:
  {{- range $key, $value := pick .Values.service "ipFamilyPolicy" "ipFamilies" }}
  {{- if $value }}
  {{- dict $key $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  selector: {{- include "rekindle.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pods
  labels:
    {{- include "rekindle.labels" . | nindent 4 }}
    app.kubernetes.io/component: pods
spec:
  clusterIP: None
  {{- /* No pod is ready before it has found the others by their names. */}}
  publishNotReadyAddresses: true
  selector: {{- include "rekindle.selector" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: admin, port: 9121, targetPort: admin}
    {{- if eq $layout "sentinel" }}
    - {name: sentinel, port: 26379, targetPort: sentinel}
    - {name: sentinel-admin, port: 9123, targetPort: sentinel-admin}
    {{- end }}
