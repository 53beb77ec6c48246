{{- $name := include "respkv.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ toJson $name }}
  labels: {{- include "respkv.labels" . | nindent 4 }}
  annotations:
    respkv/fixed: {{ include "respkv.fixed" . | toJson }}
    respkv/pod-checksum: {{ include "respkv.node" . | sha256sum | toJson }}
spec:
  serviceName: {{ printf "%s-nodes" $name | toJson }}
  replicas: {{ int .Values.replicas }}
  # No node is ready without a quorum, so the pods must start together. An update then waits only
  # for pods with higher numbers: checks.yaml and update-policy.yaml cover the others.
  podManagementPolicy: Parallel
  {{- if eq (toString .Values.minReadySeconds) "auto" }}
  minReadySeconds: {{ ternary 70 10 (eq .Values.mode "cluster") }}
  {{- else }}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  {{- end }}
  selector:
    matchLabels: {{- include "respkv.nodeLabels" . | nindent 6 }}
  template: {{- include "respkv.node" . | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ toJson . }}
        {{- end }}
        resources:
          requests:
            storage: {{ toJson .Values.storage.size }}
