{{- include "shoal.validate" . -}}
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
    # Read by the hook, not by the nodes.
    nodes {{ int .Values.nodes }}
    memory-limit {{ include "shoal.bytes" (((.Values.resources).limits).memory | default 0) }}
    secret {{ include "shoal.secretName" . }}
    certificates {{ quote .Values.tls.existingSecret }}
    # After a rollback, the hook of an earlier chart compares this line with its default.
    cluster-autopilot-shards auto
  shared.conf: |
    {{- include "shoal.sharedOptions" . | trim | nindent 4 }}
  {{- /* For the hook, and for the pods of an earlier chart. The other pods have their own copy. */}}
  shoal.conf: |
    {{- include "shoal.options" (list . (include "shoal.sharedOptions" .)) | nindent 4 }}
