{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "shoal.metadata" (list . "") | nindent 2 }}
spec:
  # Any two pods can be a whole shard, or a majority of the voters.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
{{- end }}
