{{- if and .Values.metrics.enabled (.Values.metrics.prometheusOperator).enabled }}
{{- $name := include "shoal.name" . }}
{{- $metadata := merge (include "shoal.metadata" (list . "") | fromYaml) (pick .Values.metrics.prometheusOperator "labels") }}
{{- $manual := .Values.metrics.prometheusOperator.manualUrl | default "" | trimSuffix "/" }}
{{- /* A release's targets differ from those of others by their namespace and Service, not their job. */}}
{{- $file := .Files.Get "files/alerts.yml" | replace "(job)" "(namespace, service)" }}
{{- $selectors := dict }}
{{- range $job, $service := dict "shoal" "metrics" "shoal-archive" "archive" "shoal-standby" "standby" }}
{{- $_ := set $selectors $job (printf "namespace=%q, service=\"%s-%s\"" $.Release.Namespace $name $service) }}
{{- $file = replace (printf "job=%q" $job) (get $selectors $job) $file }}
{{- end }}
{{- $groups := dict }}
{{- range (fromYaml $file).groups }}
{{- $_ := set $groups .name . }}
{{- end }}
{{- $rules := $groups.shoal.rules }}
{{- range $role, $values := pick .Values "archive" "standby" }}
{{- if ($values).enabled }}
{{- $job := print "shoal-" $role }}
{{- $rule := first (get $groups $job).rules }}
{{- $expr := replace "> 60" (print "> " (int ($values.alertAfterSeconds | default 60))) $rule.expr }}
{{- /* A Deployment without a pod has no target that could be down. */}}
{{- $expr = printf "%s or absent(shoal_%s_lag_seconds{%s})" $expr $role (get $selectors $job) }}
{{- $rules = append $rules (set $rule "expr" $expr) }}
{{- end }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $rules = append $rules (include "shoal.backupAlert" . | fromYaml) }}
{{- end }}
{{- range $rules }}
{{- $_ := set .annotations "runbook_url" (print $manual .annotations.runbook_url) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{ toJson $metadata }}
spec:
  selector:
    matchLabels:
      {{- include "shoal.labels" . | nindent 6 }}
      app.kubernetes.io/component: metrics
  endpoints: [{port: metrics, interval: {{ $groups.shoal.interval }}}]
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{ toJson $metadata }}
spec:
  groups:
    - name: {{ $name }}
      interval: {{ $groups.shoal.interval }}
      rules:
        {{- toYaml $rules | nindent 8 }}
{{- end }}

{{- /* The only alert that is not in files/alerts.yml, because it needs kube-state-metrics. */}}
{{- define "shoal.backupAlert" -}}
{{- $job := printf "{namespace=%q, cronjob=\"%s-backup\"}" .Release.Namespace (include "shoal.name" .) -}}
alert: ShoalBackupOld
expr: >-
  time() - (kube_cronjob_status_last_successful_time{{ $job }} or kube_cronjob_created{{ $job }})
  > {{ int (.Values.backup.alertAfterSeconds | default 129600) }}
labels: {severity: warning}
annotations:
  summary: No recent backup has succeeded. Read the log of the last Job.
  runbook_url: /alerts.html#shoalbackupold
{{- end }}
