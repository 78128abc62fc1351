{{- include "shoal.validate" . -}}
{{- $name := include "shoal.name" . -}}
{{- $domain := include "shoal.domain" . -}}
{{- $limit := ((.Values.resources).limits).memory | default 0 -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "shoal.metadata" (list . "") | nindent 2 }}
data:
  start.sh: |
    {{- .Files.Get "files/start.sh" | trim | nindent 4 }}
  follow.sh: |
    {{- .Files.Get "files/follow.sh" | trim | nindent 4 }}
  release.conf: |
    # Read by change.sh, not by the nodes.
    nodes {{ int .Values.nodes }}
    memory-limit {{ ternary $limit (int64 $limit) (kindIs "string" $limit) }}
    secret {{ include "shoal.secretName" . }}
    certificates {{ quote .Values.tls.existingSecret }}
    # After a rollback, the hook of an earlier chart compares this line with its default.
    cluster-autopilot-shards auto
  shoal.conf: |
    {{- /* The options of node/packaging/recommended.conf. A chart cannot read files outside it. */}}
    {{- .Files.Get "files/recommended.conf" | trim | nindent 4 }}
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
    {{- with ternary 1 .Values.autopilot.shards .Values.sentinel.enabled }}
    cluster-autopilot-shards {{ . }}
    {{- end }}
    cluster-autopilot-replicas {{ include "shoal.replicas" . }}
    cluster-autopilot-grace {{ int .Values.autopilot.grace }}
    cluster-autopilot-balance {{ .Values.autopilot.balance }}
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
    {{- /* A promotion overrides this line with a shared setting, on all present and future pods. */}}
    {{- if (.Values.standby).enabled }}
    standby yes
    {{- end }}
    {{- if .Values.sentinel.enabled }}
    sentinel-port 26379
    sentinel-master-name {{ .Values.sentinel.masterName }}
    {{- end }}
    {{- if .Values.metrics.enabled }}
    metrics-port 9121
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
    {{- with .Values.config }}
    {{- trim . | nindent 4 }}
    {{- end }}
