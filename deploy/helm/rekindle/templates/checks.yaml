{{- /* Refuses the values and the upgrades that would endanger data. It renders nothing. */ -}}
{{- $name := include "rekindle.name" . -}}
{{- $pods := include "rekindle.pods" . | int -}}

{{- $own := "include|dir|bind|port|(tls-)?primary-port|tls-(port|replication|cluster)|admin-(port|bind|token)|daemonize" -}}
{{- $own = print $own "|append(only|fsync|dirname)|dbfilename|replicaof|slaveof|(replica|slave)-(announce-ip|announce-port|priority)|replica-votes" -}}
{{- $own = print $own "|quorum-(voters|failover-after)|cluster-(enabled|config-file|port|node-timeout|allow-replica-migration|announce-[a-z-]+)" -}}
{{- $own = print $own "|requirepass|aclfile|user|(master|primary)(auth|auth-file|user)|sentinel-hint(-user|-pass|-pass-file)?" -}}
{{- $own = print $own "|shutdown-(on-sigterm|timeout)|replicate-(acl|acl-local|config)" -}}
{{- if eq .Values.layout "quorum" }}{{ $own = print $own "|group(-machine|-secrets)?" }}{{ end -}}
{{- with regexFind (printf `(?im)^\s*(%s)\s` $own) .Values.config -}}
  {{- fail (printf "config has the option %s, which the chart sets itself" (trim .)) -}}
{{- end -}}

{{- if not (regexMatch "^[a-z][a-z0-9-]*$" $name) -}}
  {{- fail "The release's name must begin with a letter and have no dot, as the name of a Service must" -}}
{{- end -}}
{{- /* All charts of a release share this dictionary, and see nothing else of each other. */ -}}
{{- range list $name (print $name "-read") (print $name "-pods") (and (eq .Values.layout "quorum") (print $name "-proxy")) (and (.Values.archive).enabled (include "rekindle.archiverName" .)) | compact -}}
  {{- $object := . -}}
  {{- with get $.Release (print "rekindle/" .) -}}
    {{- fail (printf "The dependencies %s and %s would share the name %s. Give the new one a fullnameOverride" . $.Chart.Name $object) -}}
  {{- end -}}
  {{- $_ := set $.Release (print "rekindle/" .) $.Chart.Name -}}
{{- end -}}
{{- if and .Values.service.loadBalancerSourceRanges (ne .Values.service.type "LoadBalancer") -}}
  {{- fail "service.loadBalancerSourceRanges needs service.type=LoadBalancer" -}}
{{- end -}}
{{- if and .Values.localReads (or (eq .Values.layout "cluster") (eq (toString .Values.sharing) "false")) -}}
  {{- fail "localReads needs sharing, and another layout than cluster" -}}
{{- end -}}
{{- if and .Values.metrics.serviceMonitor.enabled .Values.auth.existingSecret (not .Values.metrics.tokenSecret) -}}
  {{- $data := lookup "v1" "Secret" .Release.Namespace .Values.auth.existingSecret | dig "data" dict -}}
  {{- if and $data (not (hasKey $data "admin.token")) -}}
    {{- fail "Prometheus needs the token of the admin port. Add the key admin.token to auth.existingSecret, or set metrics.tokenSecret" -}}
  {{- end -}}
{{- end -}}
{{- with .Values.applications -}}
  {{- $data := lookup "v1" "Secret" $.Release.Namespace (include "rekindle.secret" $) | dig "data" dict -}}
  {{- if or (ne $.Values.layout "quorum") (hasKey $data (include "rekindle.passwordKey" $)) -}}
    {{- fail "applications needs the layout quorum with the users of rekindle init, and not the user default" -}}
  {{- end -}}
  {{- range include "rekindle.userKeys" $ | trim | splitList " " -}}
    {{- if and $.Values.auth.existingSecret $data (not (hasKey $data .)) -}}
      {{- fail (printf "applications needs the key %s in auth.existingSecret" .) -}}
    {{- end -}}
  {{- end -}}
  {{- range $one, $app := . -}}
    {{- if has $one (list "default" "server" "admin" "app" "proxy" "archiver" "monitor" "sentinel") -}}
      {{- fail (printf "applications has the name %s, which is one of the group's own" $one) -}}
    {{- end -}}
    {{- range $another, $other := omit $.Values.applications $one -}}
      {{- $overlap := and (eq (int $app.database) (int $other.database)) (hasPrefix ($app.prefix | default "") ($other.prefix | default "")) -}}
      {{- if and $overlap (not $app.readOnly) (not $other.readOnly) -}}
        {{- fail (printf "The data of the applications %s and %s overlaps. Only one with readOnly may share data" $one $another) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if and .Values.tls.authClients (not .Values.tls.existingSecret) -}}
  {{- fail "tls.authClients needs tls.existingSecret" -}}
{{- end -}}
{{- with .Values.archive -}}
  {{- if and .enabled .destination (not .existingSecret) (not (has "--cloud-credentials" (.extraArgs | default list))) -}}
    {{- fail "archive.destination needs archive.existingSecret, or --cloud-credentials in archive.extraArgs" -}}
  {{- end -}}
{{- end -}}
{{- if lt (int .Values.terminationGracePeriodSeconds) (add .Values.drainSeconds 25) -}}
  {{- fail "terminationGracePeriodSeconds must be 25 more than drainSeconds, or a primary may be killed during its handover" -}}
{{- end -}}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- $was := .metadata.annotations -}}
  {{- $ready := list -}}
  {{- range $ordinal := until (int .spec.replicas) -}}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $ordinal) -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) -}}{{- $ready = append $ready $ordinal -}}{{- end -}}
    {{- end -}}
  {{- end -}}
  {{- if and (has $was.layout (list "single" "quorum")) (eq $.Values.layout "quorum") (lt (int $was.pods) $pods) -}}
    {{- range untilStep (int $was.pods) $pods 1 -}}
      {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .) -}}
        {{- fail (printf "The claim data-%s-%d is left from an earlier group or size, and its data could be served again. Delete it first" $name .) -}}
      {{- end -}}
    {{- end -}}
  {{- else if ne $was.layout $.Values.layout -}}
    {{- fail (printf "The layout cannot change from %s to %s. Only single can change, to quorum" $was.layout $.Values.layout) -}}
  {{- else if and (eq $was.layout "quorum") (gt (int $was.pods) $pods) -}}
    {{- /* Until the voters have followed, the pods that stay are a bare majority. */ -}}
    {{- range until $pods -}}
      {{- if and $ready (not (has . $ready)) -}}
        {{- fail (printf "The pod %s-%d is not ready, and the group needs it to go from five voters to three" $name .) -}}
      {{- end -}}
    {{- end -}}
    {{- if and (has 3 $ready) (has 4 $ready) (ne (toString $was.setUp) (include "rekindle.setUp" $)) -}}
      {{- fail "Go from five pods to three in an upgrade of its own. Another change would stop a third voter at the same time" -}}
    {{- end -}}
  {{- else if or (ne $was.pods (toString $pods)) (and (eq $was.layout "cluster") (ne $was.shards (toString $.Values.cluster.shards))) -}}
    {{- fail (printf "The release has %s pods, and the chart cannot change their number or their shards. Only a quorum can grow and shrink" $was.pods) -}}
  {{- end -}}
  {{- $size := (first .spec.volumeClaimTemplates).spec.resources.requests.storage -}}
  {{- if and $was.size (ne (toString $was.size) $.Values.persistence.size) -}}
    {{- fail (printf "The StatefulSet's volumes have %s, and Kubernetes cannot change that. Enlarge the claims, delete the StatefulSet with --cascade=orphan, and upgrade again" $size) -}}
  {{- end -}}
  {{- /* Under Parallel the controller replaces pods from the last one down, and does not look at those below. */ -}}
  {{- if ne (toString $.Values.updateStrategy) "OnDelete" -}}
    {{- $unready := "" -}}
    {{- range until (min .spec.replicas $pods | int) -}}
      {{- if not (has . $ready) -}}
        {{- $unready = printf "%s-%d" $name . -}}
      {{- else if $unready -}}
        {{- fail (printf "The pod %s is not ready, and a rolling update would stop %s-%d nevertheless. Wait for it, or upgrade with updateStrategy=OnDelete and delete it first" $unready $name .) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- if eq $.Values.layout "quorum" -}}
    {{- /* The Secret of the running pods is that of their variable REDISCLI_AUTH. */ -}}
    {{- range (first .spec.template.spec.containers).env -}}
      {{- if eq .name "REDISCLI_AUTH" -}}
        {{- $before := lookup "v1" "Secret" $.Release.Namespace .valueFrom.secretKeyRef.name | dig "data" dict -}}
        {{- $hadInitUsers := and (hasKey $before "admin.password") (not (hasKey $before .valueFrom.secretKeyRef.key)) -}}
        {{- if ne $hadInitUsers (include "rekindle.hasInitUsers" $ | empty | not) -}}
          {{- fail "A rolling update cannot change between the user default and the users of rekindle init, because old and new pods could not log in to each other. Give the new Secret the keys of the old one, or delete the StatefulSet first: its volumes stay" -}}
        {{- end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- if ne $was.domain (include "rekindle.domain" $) -}}
    {{- fail "clusterDomain cannot change, because the pods know each other by their names" -}}
  {{- end -}}
  {{- if ne $was.tls (empty $.Values.tls.existingSecret | not | toString) -}}
    {{- fail "A rolling update cannot turn TLS on or off, because old and new pods would not reach each other. Delete the StatefulSet first: its volumes stay" -}}
  {{- end -}}
{{- else -}}
  {{- range (and .Release.IsUpgrade (lookup "apps/v1" "StatefulSet" .Release.Namespace "") | default dict).items -}}
    {{- $was := .metadata.annotations | default dict -}}
    {{- $isOfChart := and (eq (include "rekindle.maker" .) $.Chart.Name) (eq ($was.chart | default $.Template.BasePath) $.Template.BasePath) -}}
    {{- if and $was.layout $isOfChart (eq (get $was "meta.helm.sh/release-name") $.Release.Name) -}}
      {{- fail (printf "The name cannot change from %s to %s, because the volumes would stay behind. Set fullnameOverride=%s" .metadata.name $name .metadata.name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
