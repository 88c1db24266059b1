{{/* The name without an alias or fullnameOverride. A StatefulSet adds 11 characters to its name in a label, which holds 63. */}}
{{- define "rekindle.plainName" -}}
{{- ternary .Release.Name (printf "%s-rekindle" .Release.Name) (contains "rekindle" .Release.Name) | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* The chart or the alias that has made an object, by its label. */}}
{{- define "rekindle.maker" -}}
{{ regexReplaceAll `-[0-9]+\.[0-9]+\..*$` (dig "metadata" "labels" "helm.sh/chart" "" .) "" }}
{{- end -}}

{{/*
The name under an alias. Earlier charts gave an alias the plain name, and a new name would leave the volumes behind.
The ConfigMap or the Secret shows which name a release has. `helm template` sees neither, and it needs auth.existingSecret,
so with that value the plain name is the default.
*/}}
{{- define "rekindle.aliasName" -}}
{{- $plain := include "rekindle.plainName" . -}}
{{- $own := printf "%s-%s" .Release.Name .Chart.Name | lower | replace "_" "-" | trunc 52 | trimSuffix "-" -}}
{{- $name := ternary $own $plain (empty .Values.auth.existingSecret) -}}
{{- range $kind := list "Secret" "ConfigMap" -}}
  {{- range list $plain $own -}}
    {{- if eq (include "rekindle.maker" (lookup "v1" $kind $.Release.Namespace .)) $.Chart.Name }}{{ $name = . }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The name of the objects. That of an alias is remembered, because each lookup is a request. */}}
{{- define "rekindle.name" -}}
{{- if .Values.fullnameOverride -}}
  {{- .Values.fullnameOverride -}}
{{- else if eq .Chart.Name "rekindle" -}}
  {{- include "rekindle.plainName" . -}}
{{- else -}}
  {{- if not .aliasName }}{{ $_ := set . "aliasName" (include "rekindle.aliasName" .) }}{{ end -}}
  {{- .aliasName -}}
{{- end -}}
{{- end -}}

{{- define "rekindle.archiverName" -}}
{{ include "rekindle.name" . | trunc 43 | trimSuffix "-" }}-archiver
{{- end -}}

{{/* What follows a pod's name in its host name. */}}
{{- define "rekindle.domain" -}}
{{ include "rekindle.name" . }}-pods.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The option group-name holds 64 characters. The hash tells releases of one name in different namespaces apart. */}}
{{- define "rekindle.group" -}}
{{ include "rekindle.name" . }}.{{ .Release.Namespace | sha256sum | trunc 8 }}
{{- end -}}

{{- define "rekindle.pods" -}}
{{- if eq .Values.layout "single" -}}
1
{{- else if eq .Values.layout "cluster" -}}
{{ mul .Values.cluster.shards (add1 .Values.cluster.replicasPerShard) }}
{{- else -}}
{{ .Values.replicas }}
{{- end -}}
{{- end -}}

{{- define "rekindle.secret" -}}
{{ .Values.auth.existingSecret | default (include "rekindle.name" .) }}
{{- end -}}

{{- define "rekindle.passwordKey" -}}
{{ and .Values.auth.existingSecret .Values.auth.existingSecretPasswordKey | default "password" }}
{{- end -}}

{{/*
The users that exist only if the Secret has their password, with their rules, one a line: that of the proxies, and the applications.
The rules are those that `rekindle app add` gives.
*/}}
{{- define "rekindle.optionalUsers" -}}
{{- $rest := .Files.Get "files/rights" | regexFind `(?m)^app .*$` | trimPrefix "app allkeys " -}}
proxy +client|relay
{{- range $name, $app := .Values.applications }}
{{ $name }} db={{ int $app.database }}
{{- if $app.readOnly }} %R~{{ $app.prefix }}* {{ $rest }} -@write -@pubsub -script|kill
{{- else }} ~{{ $app.prefix }}* {{ $rest }}{{ if $app.prefix }} -flushdb{{ end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The Secret's keys for all these users, separated by spaces. They have the names of the files in an admin directory. */}}
{{- define "rekindle.userKeys" -}}
{{- $users := print (.Files.Get "files/rights") (include "rekindle.optionalUsers" .) -}}
{{- range splitList "\n" $users }} {{ splitList " " . | first }}.password{{ end -}}
{{- end -}}

{{/* Not empty if the release has the users of `rekindle init`. A release whose Secret has the password of `default` keeps that user. */}}
{{- define "rekindle.hasInitUsers" -}}
{{- $data := lookup "v1" "Secret" .Release.Namespace (include "rekindle.secret" .) | dig "data" dict -}}
{{- $isNew := not .Values.auth.existingSecret -}}
{{- /* A dependency can be new in an upgrade of its parent. */ -}}
{{- if and $isNew (not .Release.IsInstall) (not $data) -}}
  {{- $isNew = empty (lookup "v1" "ConfigMap" .Release.Namespace (include "rekindle.name" .)) -}}
{{- end -}}
{{- if and (eq .Values.layout "quorum") (not (hasKey $data (include "rekindle.passwordKey" .))) (or $isNew (hasKey $data "admin.password")) -}}
yes
{{- end -}}
{{- end -}}

{{/* The variable with the password of `default`. Only a quorum can do without that user. */}}
{{- define "rekindle.password" -}}
{{- $key := dict "name" (include "rekindle.secret" .) "key" (include "rekindle.passwordKey" .) -}}
{{- if eq .Values.layout "quorum" }}{{ $_ := set $key "optional" true }}{{ end -}}
{{ dict "secretKeyRef" $key | toJson }}
{{- end -}}

{{/* The Secret and the key with the token of the admin port. */}}
{{- define "rekindle.token" -}}
{{- $own := .Values.metrics.tokenSecret -}}
{{ dict "name" ($own | default (include "rekindle.secret" .)) "key" (ternary "admin.token" "token" (empty $own)) | toJson }}
{{- end -}}

{{/* Empty for the default account. `--reuse-values` from an earlier chart has no serviceAccount. */}}
{{- define "rekindle.account" -}}
{{- with .Values.serviceAccount -}}
{{ .name | default (ternary (include "rekindle.name" $) "" (eq .create true)) }}
{{- end -}}
{{- end -}}

{{/* A selector cannot change, so the plain name keeps its own. It must not match the pods of a release's other groups. */}}
{{- define "rekindle.selector" -}}
{{- $name := include "rekindle.name" . -}}
app.kubernetes.io/name: {{ eq $name (include "rekindle.plainName" .) | ternary "rekindle" (print "rekindle." $name) }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The archiver has another name, so that the servers' Services, budget and anti-affinity leave it out. */}}
{{- define "rekindle.archiver" -}}
{{- $name := include "rekindle.name" . -}}
app.kubernetes.io/name: {{ eq $name (include "rekindle.plainName" .) | ternary "rekindle-archiver" (print "archiver." $name) }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "rekindle.labels" -}}
{{ include "rekindle.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{/*
The hash of the files whose change restarts the pods. A quorum's size is left out: Kubernetes would stop a third voter
together with the two that go.
*/}}
{{- define "rekindle.checksum" -}}
{{- $data := omit (include (print .Template.BasePath "/configmap.yaml") . | fromYaml).data "group.conf" -}}
{{- if eq .Values.layout "quorum" }}{{ $_ := set $data "settings" (regexReplaceAll `(?m)^pods=.*$` $data.settings "") }}{{ end -}}
{{- toJson $data | sha256sum -}}
{{- end -}}

{{/* The hash of all that an upgrade can change beside the number of pods. */}}
{{- define "rekindle.setUp" -}}
{{ list (omit .Values "replicas" "global") (include "rekindle.checksum" .) | toJson | sha256sum }}
{{- end -}}

{{/* OpenShift gives each namespace its own range of users and groups. */}}
{{- define "rekindle.podSecurityContext" -}}
{{- $context := .Values.podSecurityContext | default dict -}}
{{- if .Values.openShift }}{{ $context = omit $context "runAsUser" "runAsGroup" "fsGroup" }}{{ end -}}
{{- toYaml $context -}}
{{- end -}}

{{/* The annotations of a pod, for a list of the root and the seconds for which a mesh's proxy must outlast the order to stop. */}}
{{- define "rekindle.podAnnotations" -}}
{{- $values := (first .).Values -}}
{{- $all := dict -}}
{{- if eq (toString $values.mesh) "istio" -}}
  {{- $proxy := dict "holdApplicationUntilProxyStarts" true "terminationDrainDuration" (printf "%ds" (last .)) -}}
  {{- $_ := set $all "proxy.istio.io/config" (toJson $proxy) -}}
{{- else if eq (toString $values.mesh) "linkerd" -}}
  {{- $_ := set $all "config.alpha.linkerd.io/proxy-wait-before-exit-seconds" (toString (last .)) -}}
  {{- $_ := set $all "config.linkerd.io/opaque-ports" "6379,6380,16379,26379" -}}
{{- end -}}
{{- with mergeOverwrite $all ($values.podAnnotations | default dict) }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* The lines that open a port, for a list of the root and the port. */}}
{{- define "rekindle.listen" -}}
{{- $tls := (first .).Values.tls -}}
{{- if $tls.existingSecret -}}
port 0
tls-port {{ last . }}
tls-cert-file /etc/rekindle-tls/tls.crt
tls-key-file /etc/rekindle-tls/tls.key
tls-ca-cert-file /etc/rekindle-tls/ca.crt
tls-auth-clients {{ ternary "yes" "no" $tls.authClients }}
tls-auto-reload-interval 60
tls-replication yes
{{- else -}}
port {{ last . }}
{{- end }}
dir /data
admin-bind * -::*
{{- end -}}

{{/* What the server's container and the sentinel's share. The admin port has the name that follows the root in the list. */}}
{{- define "rekindle.container" -}}
{{- $port := last . -}}
{{- with first . -}}
{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.tls.existingSecret) -}}
image: {{ required "Set image to the Rekindle image that you have pushed, with its tag" .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: POD_IP
    valueFrom: {fieldRef: {fieldPath: status.podIP}}
  {{- if .Values.zones }}
  - name: POD_ZONE
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
  {{- end }}
  - name: REDISCLI_AUTH
    valueFrom: {{ include "rekindle.password" . }}
  {{- if eq .Values.layout "quorum" }}
  {{- /* quorum.sh puts its own `rekindle` first. */}}
  - {name: PATH, value: "/run/rekindle/bin:/usr/local/bin:/usr/bin:/bin"}
  {{- end }}
  {{- /* auth.existingSecret may lack the key. The pod then makes up a token that nobody knows. */}}
  - name: ADMIN_TOKEN
    valueFrom: {secretKeyRef: {{ set (include "rekindle.token" . | fromJson) "optional" (empty .Values.metrics.tokenSecret) | toJson }}}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: run, mountPath: /run/rekindle}
  - {name: config, mountPath: /etc/rekindle, readOnly: true}
  - {name: password, mountPath: /etc/rekindle-auth, readOnly: true}
  {{- if .Values.auth.aclSecret }}
  - {name: acl, mountPath: /etc/rekindle-acl, readOnly: true}
  {{- end }}
  {{- if .Values.tls.existingSecret }}
  - {name: tls, mountPath: /etc/rekindle-tls, readOnly: true}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- /* Outside a quorum, a pod with an empty volume may wait for the others for a long time, and has no admin port meanwhile. */}}
startupProbe:
  httpGet: {path: /healthz, port: {{ $port }}, scheme: {{ $scheme }}}
  periodSeconds: 2
  timeoutSeconds: 6
  failureThreshold: 1800
livenessProbe:
  httpGet: {path: /healthz, port: {{ $port }}, scheme: {{ $scheme }}}
  periodSeconds: 10
  timeoutSeconds: 6
  failureThreshold: 6
{{- /* During a failover no pod is ready. They stay in the Service meanwhile, so that new connections wait and are not refused. */}}
readinessProbe:
  {{- if eq .Values.layout "cluster" }}
  exec: {command: [sh, /etc/rekindle/cluster.sh, ready]}
  {{- else if eq $port "sentinel-admin" }}
  {{- /* Until server.sh removes this file, the pod's server could not take over from the next one that stops. */}}
  exec: {command: [test, "!", -e, /data/unsynced]}
  {{- else }}
  httpGet: {path: /readyz, port: {{ $port }}, scheme: {{ $scheme }}}
  {{- end }}
  periodSeconds: 2
  timeoutSeconds: 6
  failureThreshold: {{ add 3 (div (.Values.failoverAfterMs | default 3000) 2000) }}
lifecycle:
  preStop:
    exec: {command: [sleep, {{ .Values.drainSeconds | quote }}]}
{{- end -}}
{{- end -}}

{{- /* An upgrade with --reuse-values lacks the values that are newer than its release. */}}
{{- define "rekindle.proxyPort" -}}
{{ .Values.proxyPort | default 6378 | int }}
{{- end }}
