{{- /* The archiver, which writes an archive, and the standby's follower, which reads one. */}}
{{- range $role, $values := pick .Values "archive" "standby" }}
{{- if ($values).enabled }}
{{- if eq (empty $values.url) (empty $values.existingClaim) }}
{{- fail (printf "%s.enabled needs either %[1]s.url or %[1]s.existingClaim" $role) }}
{{- end }}
{{- $metadata := include "shoal.metadata" (list $ (print "-" $role)) }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "shoal.labels" $) $role }}
{{- if ($values.serviceAccount).create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "shoal.storeAccountName" (list $ $role) }}
  {{- omit (fromYaml $metadata) "name" | toYaml | nindent 2 }}
  annotations: {{ $values.serviceAccount.annotations | default dict | toJson }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- $metadata | nindent 2 }}
spec:
  replicas: 1
  # Two of these pods would displace each other.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    metadata:
      {{- $checksum := dict }}
      {{- if not $.Values.auth.existingSecret }}
      {{- $checksum = include "shoal.secretChecksum" $ | fromYaml }}
      {{- end }}
      {{- include "shoal.podMetadata" (list $ $role dict $checksum) | nindent 6 }}
    spec:
      {{- include "shoal.pod" $ | nindent 6 }}
      serviceAccountName: {{ include "shoal.storeAccountName" (list $ $role) }}
      containers:
        - name: {{ $role }}
          {{- include "shoal.container" $ | nindent 10 }}
          command: [bash, /etc/shoal/follow.sh]
          args:
            - {{ $role }}
            {{- if eq $role "archive" }}
            - --keep-for={{ $values.keepFor | default "7d" }}
            {{- end }}
            {{- if $.Values.metrics.enabled }}
            - --metrics-port=9121
            {{- end }}
            {{- if $values.compareInterval }}
            - --compare-interval={{ $values.compareInterval }}
            {{- end }}
            {{- if $values.acceptLoss }}
            - --accept-loss
            {{- end }}
          readinessProbe:
            exec: {command: [bash, /etc/shoal/follow.sh, ready]}
            periodSeconds: 5
            timeoutSeconds: 5
          env:
            - {name: TMPDIR, value: /scratch}
            - {name: XDG_STATE_HOME, value: /scratch}
            {{- include "shoal.addressVariables" $ | nindent 12 }}
            - {name: ARCHIVE, value: {{ $values.url | default "/volume/archive" | quote }}}
            {{- if and (eq $role "standby") $.Release.IsInstall }}
            - {name: IS_INSTALL, value: "true"}
            {{- end }}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- include "shoal.secretVariable" (list $ "SHOAL_CLUSTER_SECRET" "cluster-secret") | nindent 12 }}
          {{- with $values.existingSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          resources: {{ $values.resources | default dict | toJson }}
          volumeMounts:
            - {name: config, mountPath: /etc/shoal}
            - {name: scratch, mountPath: /scratch}
            {{- range $volume, $source := dict "tls" $.Values.tls.existingSecret "store" $values.existingSecret "volume" $values.existingClaim }}
            {{- if $source }}
            - {name: {{ $volume }}, mountPath: /{{ $volume }}}
            {{- end }}
            {{- end }}
      volumes:
        - name: scratch
          emptyDir: {}
        - name: config
          configMap: {name: {{ include "shoal.name" $ }}}
        {{- with $.Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with $values.existingSecret }}
        - name: store
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- with $values.existingClaim }}
        - name: volume
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
{{- if $.Values.metrics.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  {{- $metadata | nindent 2 }}
    app.kubernetes.io/component: metrics
  annotations: {{ toJson $.Values.metrics.annotations }}
spec:
  clusterIP: None
  # The metrics matter most while the pod lags.
  publishNotReadyAddresses: true
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - {name: metrics, port: 9121}
{{- end }}
{{- end }}
{{- end }}
