{{/*
`helm upgrade --reuse-values` ignores the defaults of a newer chart. A template must therefore accept
the absence of any value that the first version of the chart lacked.
*/}}

{{/* The prefix of all names. A StatefulSet's name must leave room for the suffixes of its pods. */}}
{{- define "shoal.name" -}}
{{- $name := ternary .Release.Name (printf "%s-shoal" .Release.Name) (contains "shoal" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" $name) -}}
{{- fail (printf "The name %s must begin with a letter, and have no dot and at most 45 characters. Choose another release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The DNS name of the headless Service, which resolves to all pods. */}}
{{- define "shoal.domain" -}}
{{ include "shoal.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "shoal.secretName" -}}
{{ .Values.auth.existingSecret | default (include "shoal.name" .) }}
{{- end -}}

{{/*
The keys of the chart's own Secret, in Base64. A key without a value keeps the installed one, or is
generated. The result is cached, so that all templates get the same random values.
*/}}
{{- define "shoal.credentials" -}}
{{- if not .Values.credentials -}}
{{- $installed := (lookup "v1" "Secret" .Release.Namespace (include "shoal.name" .)).data | default dict -}}
{{- $data := dict -}}
{{- range $key, $value := dict "cluster-secret" .Values.auth.clusterSecret "password" .Values.auth.password -}}
{{- $_ := set $data $key (coalesce ($value | default "" | b64enc) (get $installed $key) (randAlphaNum 48 | b64enc)) -}}
{{- end -}}
{{- with .Values.auth.previousPassword -}}
{{- $_ := set $data "previous-password" (b64enc .) -}}
{{- end -}}
{{- $_ := set .Values "credentials" $data -}}
{{- end -}}
{{- toJson .Values.credentials -}}
{{- end -}}

{{/* The keys of the ConfigMap. */}}
{{- define "shoal.files" -}}
{{ (include (print .Template.BasePath "/configmap.yaml") . | fromYaml).data | toJson }}
{{- end -}}

{{- define "shoal.serviceAccountName" -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{ $account.name | default (ternary "default" (include "shoal.name" .) (not $account.create)) | quote }}
{{- end -}}

{{- define "shoal.labels" -}}
app.kubernetes.io/name: shoal
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects the nodes, but not the pods of the Jobs. */}}
{{- define "shoal.selector" -}}
{{ include "shoal.labels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/* The metadata of an object. The arguments are the root context and the suffix of the name. */}}
{{- define "shoal.metadata" -}}
{{- $root := index . 0 -}}
name: {{ include "shoal.name" $root }}{{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "shoal.labels" $root | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end -}}

{{/* The settings of all pods, which meet the restricted Pod Security Standard. */}}
{{- define "shoal.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  # Otherwise every start would make the files with secrets readable by the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{- define "shoal.container" -}}
image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/* A variable from the Secret. The arguments are the root context, the variable and the key. */}}
{{- define "shoal.secretVariable" -}}
- name: {{ index . 1 }}
  valueFrom: {secretKeyRef: {name: {{ include "shoal.secretName" (index . 0) | quote }}, key: {{ index . 2 }}}}
{{- end -}}

{{/* The TLS options of the shoal commands, each after a comma. */}}
{{- define "shoal.tlsArgs" -}}
{{- if .Values.tls.existingSecret -}}
, --tls, --cacert, /tls/ca.crt, --cert, /tls/tls.crt, --key, /tls/tls.key
{{- end -}}
{{- end -}}

{{/*
The replicas per shard. The number includes those that synchronous replication needs, so that they do
not form new shards while the mode is off.
*/}}
{{- define "shoal.replicas" -}}
{{ max .Values.autopilot.replicas (ternary (add1 .Values.syncReplication.minReplicas) 0 .Values.syncReplication.enabled) }}
{{- end -}}

{{/* The annotation that restarts a pod when the chart's own Secret changes. */}}
{{- define "shoal.secretChecksum" -}}
checksum/secret: {{ omit (include "shoal.credentials" . | fromJson) "previous-password" | toJson | sha256sum | quote }}
{{- end -}}

{{/* Fails for the combinations of values that values.schema.json cannot express. */}}
{{- define "shoal.validate" -}}
{{- $shards := int .Values.autopilot.shards | default 1 -}}
{{- $replicas := int (include "shoal.replicas" .) -}}
{{- $needed := mul $shards (add1 $replicas) -}}
{{- if lt (int64 .Values.nodes) $needed -}}
{{- fail (printf "nodes must be at least %d, for %d shard(s) with %d replica(s) each" $needed $shards $replicas) -}}
{{- end -}}
{{- if and .Values.sentinel.enabled (gt $shards 1) -}}
{{- fail "sentinel.enabled supports only one shard. Set autopilot.shards to 1" -}}
{{- end -}}
{{- if and .Values.tls.requireClientCertificate (not .Values.tls.existingSecret) -}}
{{- fail "tls.requireClientCertificate needs tls.existingSecret" -}}
{{- end -}}
{{- if and .Values.auth.existingSecret (or .Values.auth.password .Values.auth.previousPassword .Values.auth.clusterSecret) -}}
{{- fail "auth.existingSecret replaces the other values of auth. Set only one of the two" -}}
{{- end -}}
{{- if and (.Values.archive).enabled (.Values.standby).enabled -}}
{{- fail "A standby cannot have an archive of its own. Promote it, and set standby.enabled=false" -}}
{{- end -}}
{{- if regexMatch "(?mi)^\\s*(\\S*(requirepass|-secret|-file-pass)|masterauth|primaryauth)\\s|^\\s*user\\s.*>" .Values.config -}}
{{- fail "config must contain no password, because it goes into a ConfigMap. Use auth.existingSecret or ACL SETUSER" -}}
{{- end -}}
{{- end -}}
