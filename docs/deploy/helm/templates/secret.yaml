{{- if not .Values.auth.existingSecret }}
{{- $name := include "respkv.name" . }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ toJson $name }}
  labels: {{- include "respkv.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep # as the volumes are kept
data:
  {{- range list "password" "cluster-secret" }}
  {{ . }}: {{ dig "data" . (randAlphaNum 48 | b64enc) $installed | toJson }}
  {{- end }}
{{- end }}
