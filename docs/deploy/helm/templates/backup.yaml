{{- if .Values.backup.url }}
{{- $name := include "respkv.name" . }}
{{- $backup := .Values.backup }}
{{- $tls := .Values.tls.existingSecret }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ printf "%s-backup" $name | toJson }}
  labels: {{- include "respkv.labels" . | nindent 4 }}
spec:
  # A backup has one writer at a time.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "respkv.backupLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "respkv.backupLabels" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "respkv.pod" . | nindent 6 }}
      {{- with $backup.serviceAccountName }}
      serviceAccountName: {{ toJson . }}
      {{- end }}
      containers:
        - name: backup
          {{- include "respkv.container" . | nindent 10 }}
          args:
            - backup
            - follow
            - {{ include "respkv.argument" $backup.url }}
            - {{ printf "--keep=%s" $backup.keep | include "respkv.argument" }}
          env:
            - name: RESPKV_HOST
              value: {{ printf "%s.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain | toJson }}
            {{- include "respkv.connection" . | nindent 12 }}
          {{- with $backup.existingSecret }}
          envFrom:
            - secretRef: {name: {{ toJson . }}}
          {{- end }}
          resources: {{ toJson $backup.resources }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: auth, mountPath: /etc/respkv/auth, readOnly: true}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/respkv/tls, readOnly: true}
            {{- end }}
            {{- if $backup.existingClaim }}
            - {name: backups, mountPath: /backups}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: auth
          secret:
            secretName: {{ include "respkv.secret" . | toJson }}
            items: [{key: password, path: password}]
            defaultMode: 288 # 0440
        {{- if $tls }}
        - name: tls
          secret:
            secretName: {{ toJson $tls }}
            items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- with $backup.existingClaim }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ toJson . }}}
        {{- end }}
{{- end }}
