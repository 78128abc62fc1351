{{- /* The volume with the backups. */}}
{{- define "shoal.backups" -}}
- name: backups
  persistentVolumeClaim: {claimName: {{ .Values.backup.existingClaim | default (print (include "shoal.name" .) "-backup") | quote }}}
{{- end }}
{{- /* A pod that only uses the claim. */}}
{{- define "shoal.bindPod" -}}
metadata:
  {{- include "shoal.podMetadata" (list . "backup" dict dict) | nindent 2 }}
spec:
  {{- include "shoal.pod" . | nindent 2 }}
  serviceAccountName: {{ include "shoal.serviceAccountName" . }}
  restartPolicy: Never
  containers:
    - name: bind
      {{- include "shoal.container" . | nindent 6 }}
      command: [test, -w, /backups]
      resources: {{ toJson .Values.backup.resources }}
      volumeMounts: [{name: backups, mountPath: /backups}]
  volumes:
    {{- include "shoal.backups" . | nindent 4 }}
{{- end }}
{{- if .Values.backup.enabled }}
{{- $name := include "shoal.name" . }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "shoal.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A backup fails if slots move meanwhile, or if a shard is down.
      backoffLimit: 6
      # With exit code 5, the backup is saved but not verified. Further ones could fill the volume.
      podFailurePolicy:
        rules: [{action: FailJob, onExitCodes: {operator: In, values: [5]}}]
      # A Job that hangs would otherwise prevent all later backups.
      activeDeadlineSeconds: {{ int (.Values.backup.deadlineSeconds | default 43200) }}
      template:
        metadata:
          {{- include "shoal.podMetadata" (list . "backup" dict dict) | nindent 10 }}
        spec:
          {{- include "shoal.pod" . | nindent 10 }}
          serviceAccountName: {{ include "shoal.serviceAccountName" . }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "shoal.container" . | nindent 14 }}
              # The command needs the name of a single node, so it cannot use a Service.
              command:
                - sh
                - -c
                - |
                  for pod in 0 1 2; do
                    shoal backup "{{ $name }}-$pod.{{ include "shoal.domain" . }}" "$@"
                    status=$?
                    case $status in 0 | 5) break ;; esac
                  done
                  exit $status
                - sh
              args: [/backups, --keep, "{{ int .Values.backup.keep }}", --yes{{ include "shoal.tlsArgs" . }}]
              env:
                {{- include "shoal.secretVariable" (list . "SHOAL_CLUSTER_SECRET" "cluster-secret") | nindent 16 }}
              resources: {{ toJson .Values.backup.resources }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                {{- if .Values.tls.existingSecret }}
                - {name: tls, mountPath: /tls}
                {{- end }}
          volumes:
            {{- include "shoal.backups" . | nindent 12 }}
            {{- with .Values.tls.existingSecret }}
            - name: tls
              secret: {secretName: {{ quote . }}}
            {{- end }}
---
# The template for `kubectl create job --from`. It never runs by itself.
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- /* The name of a CronJob has at most 52 characters. */}}
  name: {{ trunc 44 $name }}-restore
  {{- omit (include "shoal.metadata" (list . "") | fromYaml) "name" | toYaml | nindent 2 }}
spec:
  suspend: true
  schedule: "0 0 31 2 *"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          {{- include "shoal.podMetadata" (list . "restore" dict dict) | nindent 10 }}
        spec:
          {{- include "shoal.pod" . | nindent 10 }}
          serviceAccountName: {{ include "shoal.serviceAccountName" . }}
          restartPolicy: Never
          containers:
            - name: restore
              {{- include "shoal.container" . | nindent 14 }}
              command:
                - bash
                - -ec
                - |
                  shoal backup --list /backups
                  for newest in /backups/[0-9]*Z/manifest.json; do :; done
                  newest=${newest#/backups/}
                  ARCHIVE=/backups/${BACKUP:-${newest%/*}} exec bash /etc/shoal/follow.sh restore --yes $OPTIONS
              env:
                - {name: TMPDIR, value: /scratch}
                - {name: XDG_STATE_HOME, value: /scratch}
                {{- include "shoal.addressVariables" . | nindent 16 }}
                {{- include "shoal.secretVariable" (list . "SHOAL_CLUSTER_SECRET" "cluster-secret") | nindent 16 }}
              resources: {{ toJson .Values.backup.resources }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: config, mountPath: /etc/shoal}
                - {name: scratch, mountPath: /scratch}
                {{- if .Values.tls.existingSecret }}
                - {name: tls, mountPath: /tls}
                {{- end }}
          volumes:
            {{- include "shoal.backups" . | nindent 12 }}
            - name: config
              configMap: {name: {{ $name }}}
            - name: scratch
              emptyDir: {}
            {{- with .Values.tls.existingSecret }}
            - name: tls
              secret: {secretName: {{ quote . }}}
            {{- end }}
{{- if not .Values.backup.existingClaim }}
{{- $pod := include "shoal.bindPod" . }}
---
# Many storage classes bind a claim only for its first pod, and `helm --wait` waits for that. A Job
# is immutable, so its name depends on its content.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "shoal.metadata" (list . (print "-bind-" (sha256sum $pod | trunc 8))) | nindent 2 }}
spec:
  template:
    {{- $pod | nindent 4 }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "shoal.metadata" (list . "-backup") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.backup.size }}}
{{- end }}
{{- end }}
