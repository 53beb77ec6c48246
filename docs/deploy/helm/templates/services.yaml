{{- $name := include "respkv.name" . }}
# The address for clients. It leads to the nodes that are ready. Each pod keeps to one of them, because
# a worker whose connections lead to different nodes can lose a job when one node freezes.
apiVersion: v1
kind: Service
metadata:
  name: {{ toJson $name }}
  labels: {{- include "respkv.labels" . | nindent 4 }}
spec:
  sessionAffinity: ClientIP
  selector: {{- include "respkv.nodeLabels" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: http, port: 8080, targetPort: http}
---
# The address for the dashboard. A login is valid only on the node that has accepted it.
apiVersion: v1
kind: Service
metadata:
  name: {{ printf "%s-http" $name | toJson }}
  labels: {{- include "respkv.labels" . | nindent 4 }}
spec:
  sessionAffinity: ClientIP
  selector: {{- include "respkv.nodeLabels" . | nindent 4 }}
  ports:
    - {name: http, port: 8080, targetPort: http}
---
# Gives each node a DNS name. Nodes become ready only after they have found each other by it.
apiVersion: v1
kind: Service
metadata:
  name: {{ printf "%s-nodes" $name | toJson }}
  labels: {{- include "respkv.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "respkv.nodeLabels" . | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
    - {name: peer, port: 16379, targetPort: peer}
