# The entry point for clients, which routes to any node that is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "shoal.metadata" (list . "") | nindent 2 }}
  {{- with (.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  selector:
    {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 6379}
    - {name: proxy, port: 6380}
    {{- if .Values.sentinel.enabled }}
    - {name: sentinel, port: 26379}
    {{- end }}
{{- if (.Values.proxyService).type }}
---
# The entry point for applications outside Kubernetes. It omits the port for administration.
apiVersion: v1
kind: Service
metadata:
  {{- include "shoal.metadata" (list . "-proxy") | nindent 2 }}
  annotations: {{ .Values.proxyService.annotations | default dict | toJson }}
spec:
  type: {{ .Values.proxyService.type }}
  selector:
    {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - {name: proxy, port: 6380}
{{- end }}
---
# Gives each pod a DNS name. It includes pods that are not ready, because nodes must find each other
# before they can become ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "shoal.metadata" (list . "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 6379}
    - {name: bus, port: 16379}
    {{- if .Values.sentinel.enabled }}
    - {name: sentinel, port: 26379}
    {{- end }}
{{- if .Values.metrics.enabled }}
---
# Lists every pod, because the metrics of a node that is not ready matter most.
apiVersion: v1
kind: Service
metadata:
  {{- include "shoal.metadata" (list . "-metrics") | nindent 2 }}
    app.kubernetes.io/component: metrics
  annotations: {{ toJson .Values.metrics.annotations }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - {name: metrics, port: 9121}
{{- end }}
