{{- include "shoal.validateChange" . -}}
{{- /*
Each pod carries its configuration file in an annotation. It therefore keeps the file with which it
was created, and a change restarts the pods one at a time. The pattern tolerates the ConfigMap of an
earlier chart, which lacks shared.conf.
*/ -}}
{{- $annotations := dict "shoal.conf" (print (include "shoal.options" (list . "include /etc/shoal/shared*.conf")) "\n") -}}
{{- $_ := set $annotations "checksum/start" (.Files.Get "files/start.sh" | sha256sum) -}}
{{- if not .Values.auth.existingSecret -}}
{{- $annotations = merge $annotations (include "shoal.secretChecksum" . | fromYaml) -}}
{{- end -}}
{{- $http := and .Values.metrics.enabled (not (regexMatch "(?mi)^\\s*metrics-port\\s" .Values.config)) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "shoal.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ include "shoal.name" . }}-nodes
  replicas: {{ int .Values.nodes }}
  # No pod is ready before the founders have formed the cluster, so all must start at once.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
  template:
    metadata:
      {{- include "shoal.podMetadata" (list . "node" .Values.podLabels (merge $annotations (.Values.podAnnotations | default dict))) | nindent 6 }}
    spec:
      {{- include "shoal.pod" . | nindent 6 }}
      serviceAccountName: {{ include "shoal.serviceAccountName" . }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- $delay := int (dig "preStopSeconds" 5 .Values.AsMap) }}
      terminationGracePeriodSeconds: {{ add 60 $delay }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "shoal.selector" . | nindent 14 }}
        {{- if .Values.zones.enabled }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              {{- include "shoal.selector" . | nindent 14 }}
        {{- end }}
      containers:
        - name: shoal
          {{- include "shoal.container" . | nindent 10 }}
          command: [sh, /etc/shoal/start.sh]
          args:
            - --cluster-announce-hostname
            - $(POD_NAME).{{ include "shoal.domain" . }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: ZONE
              {{- if .Values.zones.enabled }}
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
              {{- else }}
              value: $(NODE_NAME)
              {{- end }}
            # Commands that are run with kubectl exec also log in with this variable.
            {{- include "shoal.secretVariable" (list . "SHOAL_CLUSTER_SECRET" "cluster-secret") | nindent 12 }}
            {{- include "shoal.secretVariable" (list . "CLIENT_PASSWORD" "password") | nindent 12 }}
            {{- if and .Values.sentinel.enabled .Values.sentinel.requirePassword }}
            {{- include "shoal.secretVariable" (list . "SENTINEL_PASSWORD" "password") | nindent 12 }}
            {{- end }}
          ports:
            - {name: client, containerPort: 6379}
            - {name: proxy, containerPort: 6380}
            - {name: bus, containerPort: 16379}
            {{- if .Values.sentinel.enabled }}
            - {name: sentinel, containerPort: 26379}
            {{- end }}
            {{- if .Values.metrics.enabled }}
            - {name: metrics, containerPort: 9121}
            {{- end }}
          # A node that loads its data or looks for its cluster is alive, but not ready.
          livenessProbe:
            {{- if $http }}
            httpGet: {path: "/health?alive", port: metrics}
            {{- else }}
            exec: {command: [shoal, ping, --alive{{ include "shoal.tlsArgs" . }}]}
            {{- end }}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # A node is ready once it has a role and, as a replica, is synchronized. A rolling update
          # then stops the next pod, even if a pod with a lower number is down. The hook checks those.
          readinessProbe:
            {{- if $http }}
            httpGet: {path: /ready, port: metrics}
            {{- else }}
            {{- /* The variable has the secret of the pod's start, and the file has the current one. */}}
            exec:
              command:
                - sh
                - -c
                - '"$@" || { secret=$(cat /secret/cluster-secret; echo .); SHOAL_CLUSTER_SECRET=${secret%.} "$@"; }'
                {{- range splitList ", " (print "sh, shoal, ping, --cluster" (include "shoal.tlsArgs" .)) }}
                - {{ . }}
                {{- end }}
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 5
          # The Service sends new clients to a pod for a moment after its deletion.
          lifecycle:
            preStop:
              exec: {command: [sleep, {{ quote $delay }}]}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/shoal}
            {{- if not $http }}
            - {name: cluster-secret, mountPath: /secret}
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /tls}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        - name: config
          projected:
            sources:
              - downwardAPI:
                  items: [{path: shoal.conf, fieldRef: {fieldPath: "metadata.annotations['shoal.conf']"}}]
              - configMap:
                  name: {{ include "shoal.name" . }}
                  items: [{key: start.sh, path: start.sh}]
              - configMap:
                  name: {{ include "shoal.name" . }}
                  items: [{key: shared.conf, path: shared.conf}]
                  optional: true
        {{- if not $http }}
        - name: cluster-secret
          secret:
            secretName: {{ include "shoal.secretName" . | quote }}
            items: [{key: cluster-secret, path: cluster-secret}]
        {{- end }}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}}
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.persistence.size }}}
  {{- end }}
