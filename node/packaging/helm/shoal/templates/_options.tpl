{{/* The chart's options that a node reads when it starts. */}}
{{- define "shoal.startOptions" -}}
{{- $name := include "shoal.name" . -}}
{{- $domain := include "shoal.domain" . -}}
{{- $limit := ((.Values.resources).limits).memory | default 0 -}}
{{- /* The options of node/packaging/recommended.conf. A chart cannot read files outside it. */}}
{{ .Files.Get "files/recommended.conf" | trim }}
{{- if not .Values.metrics.enabled }}
metrics-port 0
{{- end }}
{{- /* start.sh adds cluster-start-unsharded, but not always, so the databases must not rely on it. */}}
cluster-databases 16
protected-mode no
dir /data
maxmemory {{ .Values.maxmemory | default (ternary "768mb" "0" (empty $limit)) }}
cluster-name {{ $name }}.{{ .Release.Namespace }}
cluster-seeds {{ $domain }}:6379
{{- if .Values.founders }}
cluster-founders{{ range until 3 }} {{ $name }}-{{ . }}.{{ $domain }}:6379{{ end }}
{{- end }}
# The memory budget of a full node lowers this further.
proxy-maxmemory 64mb
{{- if .Values.syncReplication.enabled }}
sync-replication yes
# Otherwise no copy is provably complete after all pods of a shard have crashed.
appendfsync always
min-sync-replicas {{ int .Values.syncReplication.minReplicas }}
{{- with int .Values.syncReplication.readLease }}
sync-read-lease {{ . }}
{{- end }}
{{- end }}
{{- if .Values.sentinel.enabled }}
sentinel-port 26379
sentinel-master-name {{ .Values.sentinel.masterName }}
{{- if not .Values.sentinel.requirePassword }}
# An empty ACL file leaves the port open.
sentinel-aclfile /dev/null
{{- end }}
{{- end }}
{{- if .Values.tls.existingSecret }}
port 0
tls-port 6379
tls-cluster yes
tls-replication yes
tls-cert-file /tls/tls.crt
tls-key-file /tls/tls.key
tls-ca-cert-file /tls/ca.crt
tls-auth-clients {{ ternary "yes" "optional" .Values.tls.requireClientCertificate }}
# Clients compare the certificate with the address in a redirection.
cluster-preferred-endpoint-type hostname
{{- end }}
{{- end -}}

{{/* The chart's options that the cluster takes over as shared settings, and that need no restart. */}}
{{- define "shoal.sharedOptions" -}}
{{- with ternary 1 .Values.autopilot.shards .Values.sentinel.enabled }}
cluster-autopilot-shards {{ . }}
{{- end }}
cluster-autopilot-replicas {{ include "shoal.replicas" . }}
cluster-autopilot-grace {{ int .Values.autopilot.grace }}
cluster-autopilot-balance {{ .Values.autopilot.balance }}
{{- /* A promotion overrides this line with a shared setting, on all present and future pods. */}}
{{- if (.Values.standby).enabled }}
standby yes
{{- end }}
{{- end -}}

{{/* A configuration file. The arguments are the root context and the lines for the shared options. */}}
{{- define "shoal.options" -}}
{{- $root := index . 0 -}}
{{ include "shoal.startOptions" $root | trim }}
{{ index . 1 | trim }}
{{- with $root.Values.config }}
{{ trim . }}
{{- end }}
{{- end -}}
