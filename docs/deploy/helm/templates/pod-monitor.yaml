{{- if .Values.podMonitor.enabled }}
{{- $name := include "respkv.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ toJson $name }}
  labels: {{ merge (dict) .Values.podMonitor.labels (include "respkv.labels" . | fromYaml) | toJson }}
spec:
  # The value of this label, respkv, is the job name that the alerts expect.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "respkv.nodeLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      # Keeps the alerts of two deployments in one namespace apart.
      relabelings:
        - {action: replace, targetLabel: deployment, replacement: {{ toJson $name }}}
        {{- range $label, $value := .Values.podMonitor.targetLabels }}
        - {action: replace, targetLabel: {{ toJson $label }}, replacement: {{ replace "$" "$$" $value | toJson }}}
        {{- end }}
      authorization:
        credentials: {name: {{ include "respkv.secret" . | toJson }}, key: password}
      {{- with .Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ printf "%s.%s.svc.%s" $name $.Release.Namespace $.Values.clusterDomain | toJson }}
        ca:
          secret: {name: {{ toJson . }}, key: ca.crt}
      {{- end }}
{{- end }}
