{{- /* What an application's pod needs to run `rekindle proxy`. The servers' ConfigMap cannot hold it, since a change restarts them. */ -}}
{{- if eq .Values.layout "quorum" -}}
{{- $name := include "rekindle.name" . -}}
{{- $tls := .Values.tls -}}
{{- $port := include "rekindle.proxyPort" . -}}
{{- $user := pick (include "rekindle.podSecurityContext" . | fromYaml) "runAsNonRoot" "runAsUser" "runAsGroup" "seccompProfile" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-proxy
  labels: {{- include "rekindle.labels" . | nindent 4 }}
data:
  proxy.conf: |
    group {{ include "rekindle.group" . }}{{ range until (int .Values.replicas) }} {{ $name }}-{{ . }}.{{ include "rekindle.domain" $ }}{{ end }}
    group-tls {{ if $tls.existingSecret }}yes{{ else }}no{{ end }}
    primary-port-timeout {{ add (.Values.failoverAfterMs | default 700) 10000 }}
  {{- /* A patch for a Deployment or a StatefulSet. Such a sidecar starts before the application, and stops after it. */}}
  sidecar.yaml: |
    spec:
      template:
        spec:
          initContainers:
            - name: {{ $name }}-proxy
              restartPolicy: Always
              image: {{ .Values.image | quote }}
              imagePullPolicy: {{ .Values.imagePullPolicy }}
              securityContext: {{- mergeOverwrite $user (.Values.securityContext | default dict) | toYaml | nindent 16 }}
              command:
                - sh
                - -c
                {{- /* As in the servers' pods, the Secret's keys decide about the user. */}}
                - |
                  if [ -e /etc/rekindle-proxy/password ]; then
                    set -- "$@" --masteruser default --masterauth-file /etc/rekindle-proxy/password
                  fi
                  exec rekindle proxy /etc/rekindle-proxy --dir /var/lib/rekindle-proxy "$@"
                - sh
                {{- /* The port must change together with the probe, so it is not in the ConfigMap. */}}
                - --port
                - {{ quote $port }}
                - --shutdown-timeout
                - "20"
                {{- if $tls.authClients }}
                - --tls-cert-file
                - /etc/rekindle-proxy/tls.crt
                - --tls-key-file
                - /etc/rekindle-proxy/tls.key
                {{- end }}
              {{- /* The kubelet's own requests do not reach the loopback. */}}
              startupProbe:
                exec: {command: [wget, "-Y", "off", -qO, /dev/null, "http://127.0.0.1:{{ sub $port 1 }}/healthz"]}
                periodSeconds: 1
                failureThreshold: 60
              resources:
                requests: {cpu: 20m, memory: 32Mi}
              volumeMounts:
                - {name: {{ $name }}-proxy, mountPath: /etc/rekindle-proxy, readOnly: true}
                - {name: {{ $name }}-machines, mountPath: /var/lib/rekindle-proxy}
          volumes:
            - {name: {{ $name }}-machines, emptyDir: {}}
            - name: {{ $name }}-proxy
              projected:
                sources:
                  - configMap:
                      name: {{ $name }}-proxy
                      items: [{key: proxy.conf, path: proxy.conf}]
                  {{- /* The pod gets no key of the servers. It gets the password of `app` only if that is the one application. */}}
                  - secret:
                      name: {{ include "rekindle.secret" . | quote }}
                      optional: true
                      items:
                        - {key: proxy.password, path: proxy.password}
                        {{- if not .Values.applications }}
                        {{- /* The chart's own Secret always has the password of the proxies. */}}
                        {{- if .Values.auth.existingSecret }}
                        - {key: app.password, path: app.password}
                        {{- end }}
                        - {key: {{ include "rekindle.passwordKey" . | quote }}, path: password}
                        {{- end }}
                  {{- with $tls.existingSecret }}
                  - secret:
                      name: {{ quote . }}
                      items: [{key: ca.crt, path: ca.crt}]
                  {{- end }}
                  {{- if $tls.authClients }}
                  - secret:
                      name: {{ $name }}-proxy-tls
                      items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
                  {{- end }}
{{- end }}
