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

{{/* The number of bytes in a quantity of Kubernetes, such as 1.5Gi or 5e7. */}}
{{- define "shoal.bytes" -}}
{{- $suffix := regexFind "[A-Za-z]*$" (toString .) -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 -}}
{{- $number := trimSuffix $suffix (toString .) -}}
{{- if not (and (hasKey $units $suffix) (regexMatch "^[+]?[0-9.]+([eE][+-]?[0-9]+)?$" $number)) -}}
{{- fail (printf "%v is not a quantity of Kubernetes. Write a size such as 512Mi or 8Gi" .) -}}
{{- end -}}
{{- mulf $number (get $units $suffix) | ceil | int64 -}}
{{- end -}}

{{/* The keys of the ConfigMap. */}}
{{- define "shoal.files" -}}
{{ (include (print .Template.BasePath "/configmap.yaml") . | fromYaml).data | toJson }}
{{- end -}}

{{- define "shoal.serviceAccountName" -}}
{{- $account := .Values.serviceAccount | default dict -}}
{{ $account.name | default (ternary "default" (include "shoal.name" .) (not $account.create)) | quote }}
{{- end -}}

{{/* The account of the archiver or the follower. The arguments are the root context and the role. */}}
{{- define "shoal.storeAccountName" -}}
{{- $root := index . 0 -}}
{{- $account := (get $root.Values (index . 1)).serviceAccount | default dict -}}
{{- if or $account.name $account.create -}}
{{ $account.name | default (print (include "shoal.name" $root) "-" (index . 1)) | quote }}
{{- else -}}
{{ include "shoal.serviceAccountName" $root }}
{{- end -}}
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

{{/*
The metadata of a pod. The arguments are the root context, the component, and further labels and
annotations, which override those for all pods.
*/}}
{{- define "shoal.podMetadata" -}}
{{- $root := index . 0 -}}
{{- $labels := set (include "shoal.labels" $root | fromYaml) "app.kubernetes.io/component" (index . 1) -}}
labels:
  {{- mergeOverwrite dict ($root.Values.commonPodLabels | default dict) (index . 2 | default dict) $labels | toYaml | nindent 2 }}
{{- with mergeOverwrite dict ($root.Values.commonPodAnnotations | default dict) (index . 3 | default dict) }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The settings of all pods, which meet the restricted Pod Security Standard. */}}
{{- define "shoal.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- /* With another policy, every start would make the files with secrets readable by the group. */}}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- with dig "userId" 999 .Values.AsMap }}
{{- $context = merge $context (dict "runAsUser" (int .) "runAsGroup" (int .) "fsGroup" (int .)) }}
{{- end }}
securityContext: {{ mergeOverwrite $context (.Values.podSecurityContext | default dict) | toJson }}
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

{{/* The TLS options of the shoal commands, each after a comma. Like the nodes, they connect to IP addresses. */}}
{{- define "shoal.tlsArgs" -}}
{{- if .Values.tls.existingSecret -}}
, --tls, --cacert, /tls/ca.crt, --cert, /tls/tls.crt, --key, /tls/tls.key, --no-verify-hostname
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

{{/* The variables that follow.sh and the hook need to reach the nodes. */}}
{{- define "shoal.addressVariables" -}}
- {name: NAME, value: {{ include "shoal.name" . }}}
- {name: DOMAIN, value: {{ include "shoal.domain" . }}}
- {name: TLS, value: {{ include "shoal.tlsArgs" . | replace "," "" | quote }}}
{{- end -}}

{{/* The label selector of the nodes and their claims, for kubectl. */}}
{{- define "shoal.kubectlSelector" -}}
app.kubernetes.io/instance={{ .Release.Name }},app.kubernetes.io/name=shoal,app.kubernetes.io/component=node
{{- end -}}

{{/* Fails for the changes of the StatefulSet that Kubernetes would reject only after the hook. */}}
{{- define "shoal.validateChange" -}}
{{- $name := include "shoal.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if and $set .Release.IsUpgrade -}}
{{- $kubectl := print "kubectl --namespace " .Release.Namespace -}}
{{- $orphan := printf "'%s delete statefulset %s --cascade=orphan', which leaves the pods running" $kubectl $name -}}
{{- $volumes := .Values.persistence -}}
{{- $claim := ($set.spec.volumeClaimTemplates | default list | first | default dict).spec -}}
{{- if ne (empty $claim) (not $volumes.enabled) -}}
{{- fail (printf "Kubernetes cannot change persistence.enabled of a StatefulSet. Keep the value, or first run %s. Each pod then restarts empty, and copies its shard from a replica, if it has one" $orphan) -}}
{{- end -}}
{{- with $claim -}}
{{- if ne (.storageClassName | default "") ($volumes.storageClass | default "") -}}
{{- fail (printf "Kubernetes cannot change the storage class of a StatefulSet. Keep persistence.storageClass=%s, or first run %s. Only new claims get the new class" (.storageClassName | default "") $orphan) -}}
{{- end -}}
{{- if ne (include "shoal.bytes" .resources.requests.storage) (include "shoal.bytes" $volumes.size) -}}
{{- fail (printf "Kubernetes cannot change the volume size of a StatefulSet. Keep persistence.size=%s, or enlarge the claims as in \"Enlarge the volumes\" in the manual, run %s, and repeat the upgrade" .resources.requests.storage $orphan) -}}
{{- end -}}
{{- end -}}
{{- /* Only a server-side apply has conflicts. Without pods, the hook can change nothing. */ -}}
{{- $applied := false -}}
{{- $owner := "" -}}
{{- range $set.metadata.managedFields -}}
{{- if and (eq .operation "Apply") (hasKey (dig "fieldsV1" "f:spec" dict .) "f:selector") -}}
{{- $applied = true -}}
{{- else if hasKey (dig "fieldsV1" "f:spec" dict .) "f:replicas" -}}
{{- $owner = .manager -}}
{{- end -}}
{{- end -}}
{{- $replicas := int $set.spec.replicas -}}
{{- if and $applied $owner $replicas (ne $replicas (int .Values.nodes)) -}}
{{- fail (printf "%s has scaled the StatefulSet to %d pods, so Helm cannot change that number. Set nodes=%[2]d, or run %s, and repeat the upgrade" $owner $replicas $orphan) -}}
{{- end -}}
{{- end -}}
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
