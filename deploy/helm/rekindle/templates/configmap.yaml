{{- $name := include "rekindle.name" . -}}
{{- $tls := .Values.tls.existingSecret -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "rekindle.labels" . | nindent 4 }}
data:
  settings: |
    layout={{ .Values.layout }}
    name={{ $name }}
    domain={{ include "rekindle.domain" . }}
    pods={{ include "rekindle.pods" . }}
    shards={{ .Values.cluster.shards }}
    primary_name={{ .Values.sentinel.primaryName }}
    sharing={{ if kindIs "bool" .Values.sharing }}{{ ternary "yes" "no" .Values.sharing }}{{ else }}auto{{ end }}
    secret=/etc/rekindle-auth/{{ include "rekindle.passwordKey" . }}
    tls='{{ if $tls }}--tls --cacert /etc/rekindle-tls/ca.crt --cert /etc/rekindle-tls/tls.crt --key /etc/rekindle-tls/tls.key{{ end }}'
  redis.conf: |
    {{- include "rekindle.listen" (list . 6379) | nindent 4 }}
    admin-port 9121
    group-name {{ include "rekindle.group" . }}
    aclfile /run/rekindle/users.acl
    appendonly yes
    appendfsync {{ .Values.appendfsync }}
    save ""
    shutdown-on-sigterm failover
    shutdown-timeout 20
    {{- if eq .Values.layout "cluster" }}
    cluster-enabled yes
    cluster-node-timeout {{ .Values.failoverAfterMs | default 3000 }}
    cluster-preferred-endpoint-type hostname
    cluster-allow-replica-migration no
    tls-cluster {{ if $tls }}yes{{ else }}no{{ end }}
    {{- else }}
    {{ if $tls }}tls-{{ end }}primary-port 6380
    primary-port-timeout {{ add (.Values.failoverAfterMs | default 3000) 10000 }}
    {{- if .Values.localReads }}
    primary-port-reads local
    {{- else if eq .Values.layout "quorum" }}
    primary-port-reads primary
    {{- end }}
    {{- if eq .Values.layout "sentinel" }}
    sentinel-hint {{ .Values.sentinel.primaryName }}{{ range until (int .Values.replicas) }} {{ $name }}-{{ . }}.{{ include "rekindle.domain" $ }}:26379{{ end }}
    {{- else }}
    quorum-failover-after {{ .Values.failoverAfterMs | default (ternary 700 3000 (eq .Values.layout "quorum")) }}
    {{- end }}
    {{- end }}
    {{- if and (eq .Values.layout "quorum") (.Values.archive).enabled }}
    {{- /* Each pod then raises the alert, also without sharing or before there is a group. */}}
    archive-expected yes
    {{- end }}
    {{- with .Values.config }}
    {{- trim . | nindent 4 }}
    {{- end }}
  common.sh: | {{- .Files.Get "files/common.sh" | trim | nindent 4 }}
  server.sh: | {{- .Files.Get "files/server.sh" | trim | nindent 4 }}
  {{- if eq .Values.layout "quorum" }}
  quorum.sh: | {{- .Files.Get "files/quorum.sh" | trim | nindent 4 }}
  rekindle.sh: | {{- .Files.Get "files/rekindle.sh" | trim | nindent 4 }}
  rights: | {{- .Files.Get "files/rights" | trim | nindent 4 }}
  optional-users: | {{- include "rekindle.optionalUsers" . | nindent 4 }}
  group.conf: |
    group {{ include "rekindle.group" . }}{{ range until (int .Values.replicas) }} {{ $name }}-{{ . }}.{{ include "rekindle.domain" $ }}{{ end }}
    tls {{ if $tls }}yes{{ else }}no{{ end }}
    {{- if (.Values.archive).enabled }}
    archive {{ .Values.archive.destination | default "/data/archive" | quote }}
    {{- end }}
  {{- else if eq .Values.layout "cluster" }}
  cluster.sh: | {{- .Files.Get "files/cluster.sh" | trim | nindent 4 }}
  {{- else if eq .Values.layout "sentinel" }}
  sentinel.sh: | {{- .Files.Get "files/sentinel.sh" | trim | nindent 4 }}
  sentinel.conf: |
    {{- include "rekindle.listen" (list . 26379) | nindent 4 }}
    admin-port 9123
    group-name {{ include "rekindle.group" . }}
    sentinel resolve-hostnames yes
    sentinel announce-hostnames yes
    sentinel down-after-milliseconds {{ .Values.sentinel.primaryName }} {{ .Values.failoverAfterMs | default 3000 }}
    sentinel failover-timeout {{ .Values.sentinel.primaryName }} 20000
  {{- end }}
