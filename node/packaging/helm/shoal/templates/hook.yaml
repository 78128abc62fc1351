{{- /* The metadata of the hook's objects. The arguments are the root context, the suffix, the events and the weight. */}}
{{- define "shoal.hook" -}}
{{ include "shoal.metadata" (list (index . 0) (index . 1)) }}
annotations:
  helm.sh/hook: {{ index . 2 }}
  helm.sh/hook-weight: {{ index . 3 | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- /* A variable from a Secret that may be missing. The arguments are the variable, the Secret and the key. */}}
{{- define "shoal.optionalVariable" -}}
- name: {{ index . 0 }}
  valueFrom: {secretKeyRef: {name: {{ index . 1 | quote }}, key: {{ index . 2 }}, optional: true}}
{{- end }}
{{- $hook := .Values.hook | default dict }}
{{- if dig "enabled" true $hook }}
{{- $name := include "shoal.name" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $wanted := .Values.auth.existingSecret | default (print $name "-change") }}
{{- $installed := include "shoal.secretName" . }}
{{- $running := $installed }}
{{- range dig "spec" "template" "spec" "containers" list $set }}
{{- range .env }}
{{- if eq .name "SHOAL_CLUSTER_SECRET" }}
{{- $running = .valueFrom.secretKeyRef.name }}
{{- end }}
{{- end }}
{{- end }}
{{- $jobs := dict "change" (print (ternary "pre-install," "" (dig "beforeInstall" true $hook)) "pre-upgrade") "rollback" "pre-rollback" }}
{{- /* Volumes that have outlived their release hold its password. An upgrade can complete a failed installation. */}}
{{- if and .Values.persistence.enabled (not $set) }}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) }}
{{- $_ := set $jobs "adopt" "post-install,post-upgrade" }}
{{- end }}
{{- end }}
{{- /* The validation reads the files that `config` names. A claim may be attached to another machine. */}}
{{- $volumes := dict }}
{{- if regexMatch "(?mi)^\\s*(include|aclfile)\\s" .Values.config }}
{{- range .Values.extraVolumes }}
{{- if not .persistentVolumeClaim }}
{{- $_ := set $volumes .name . }}
{{- end }}
{{- end }}
{{- end }}
{{- $container := include "shoal.container" . | fromYaml }}
{{- $_ := set $container "image" ($hook.image | default $container.image) }}
{{- $events := values $jobs | sortAlpha | join "," }}
{{- range $job, $when := $jobs }}
{{- with $ }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "shoal.hook" (list . (print "-" $job) $when 1) | nindent 2 }}
    helm.sh/hook-output-log-policy: hook-failed,hook-succeeded
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      {{- include "shoal.podMetadata" (list . "change" dict dict) | nindent 6 }}
    spec:
      {{- include "shoal.pod" . | nindent 6 }}
      {{- /* An account that the chart creates may not exist yet. */}}
      {{- if not (.Values.serviceAccount).create }}
      serviceAccountName: {{ include "shoal.serviceAccountName" . }}
      {{- end }}
      restartPolicy: Never
      # A repeated upgrade deletes this Job, which must not work against the next one.
      terminationGracePeriodSeconds: 1
      containers:
        - name: change
          {{- toYaml $container | nindent 10 }}
          command: [bash, /wanted/change.sh, {{ $job }}]
          env:
            {{- include "shoal.addressVariables" . | nindent 12 }}
            - {name: SELECTOR, value: {{ include "shoal.kubectlSelector" . | quote }}}
            - {name: PATIENCE, value: {{ int ($hook.patienceSeconds | default 90) | quote }}}
            {{- if $hook.allowOutage }}
            - {name: ALLOW_OUTAGE, value: "yes"}
            {{- end }}
            {{- range list
              (list "SHOAL_CLUSTER_SECRET" $wanted "cluster-secret")
              (list "SHOAL_OTHER_CLUSTER_SECRET" $wanted "previous-cluster-secret")
              (list "CLIENT_PASSWORD" $wanted "password")
              (list "SHOAL_PREVIOUS_PASS" $wanted "previous-password")
              (list "RUNNING_SECRET" $running "cluster-secret")
              (list "INSTALLED_SECRET" $installed "cluster-secret")
              (list "INSTALLED_PASSWORD" $installed "password")
              (list "INSTALLED_PREVIOUS_PASS" $installed "previous-password") }}
            {{- include "shoal.optionalVariable" . | nindent 12 }}
            {{- end }}
            {{- if and .Values.sentinel.enabled .Values.sentinel.requirePassword }}
            {{- include "shoal.optionalVariable" (list "SENTINEL_PASSWORD" $wanted "password") | nindent 12 }}
            {{- end }}
          resources: {{ $hook.resources | default (dict "limits" (dict "cpu" "250m" "memory" "256Mi")) | toJson }}
          volumeMounts:
            - {name: installed, mountPath: /installed}
            - {name: wanted, mountPath: /wanted}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /tls}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            {{- if hasKey $volumes .name }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
      volumes:
        - name: installed
          configMap: {name: {{ $name }}, optional: true}
        - name: wanted
          configMap: {name: {{ $name }}-change}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, optional: true}
        {{- end }}
        {{- range $volumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "shoal.hook" (list . "-change" $events 0) | nindent 2 }}
data:
  {{- set (omit (include "shoal.files" . | fromJson) "follow.sh" "shared.conf") "change.sh" (.Files.Get "files/change.sh") | toYaml | nindent 2 }}
{{- if not .Values.auth.existingSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "shoal.hook" (list . "-change" $events 0) | nindent 2 }}
type: Opaque
data: {{ include "shoal.credentials" . }}
{{- end }}
{{- end }}
