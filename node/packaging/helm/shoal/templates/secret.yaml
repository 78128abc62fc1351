{{- if not .Values.auth.existingSecret }}
{{- /* An upgrade keeps the values of the installed Secret. */}}
{{- $installed := (lookup "v1" "Secret" .Release.Namespace (include "shoal.name" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "shoal.metadata" (list . "") | nindent 2 }}
  annotations:
    # The volumes also outlive the release, and the password is stored on them.
    helm.sh/resource-policy: keep
type: Opaque
data:
  cluster-secret: {{ get $installed "cluster-secret" | default (randAlphaNum 48 | b64enc) | quote }}
  password: {{ get $installed "password" | default (randAlphaNum 32 | b64enc) | quote }}
{{- end }}
