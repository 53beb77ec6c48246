{{/* The pod template of the nodes. */}}
{{- define "respkv.node" -}}
{{- $name := include "respkv.name" . }}
{{- $domain := include "respkv.domain" . }}
{{- $tls := .Values.tls.existingSecret -}}
metadata:
  labels: {{- include "respkv.nodeLabels" . | nindent 4 }}
  annotations: {{ toJson .Values.podAnnotations }}
spec:
  {{- include "respkv.pod" . | nindent 2 }}
  terminationGracePeriodSeconds: 60
  affinity:
    podAntiAffinity:
      {{- if eq .Values.antiAffinity "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "respkv.nodeLabels" . | nindent 14 }}
      {{- end }}
      preferredDuringSchedulingIgnoredDuringExecution:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - weight: 100
          podAffinityTerm:
            topologyKey: {{ . }}
            labelSelector:
              matchLabels: {{- include "respkv.nodeLabels" $ | nindent 16 }}
        {{- end }}
  containers:
    - name: respkv
      {{- include "respkv.container" . | nindent 6 }}
      # A pod after the first three adds its own name to cluster-peers. It then asks to join
      # under that name, which outlasts its IP address.
      command:
        - tini
        - --
        - sh
        - -c
        - |
          own="$RESPKV_CLUSTER_ANNOUNCE_IP:6379"
          case " $RESPKV_CLUSTER_PEERS " in
            *" $own "*) ;;
            *) RESPKV_CLUSTER_PEERS="$RESPKV_CLUSTER_PEERS $own" ;;
          esac
          exec respkv server "$@"
        - respkv
      args:
        - --dir=/data/node
        - --http-port=8080
        - --cluster-enabled={{ ternary "yes" "no" (eq .Values.mode "cluster") }}
        - --cluster-secret-file=/etc/respkv/auth/cluster-secret
        {{- if .Values.auth.acceptPreviousClusterSecret }}
        - --cluster-secret-previous-file=/etc/respkv/auth/cluster-secret-previous
        {{- end }}
        {{- if $tls }}
        - --tls-cluster=yes
        - --http-tls=yes
        - --tls-auth-clients=no
        - --tls-auto-reload-interval=10
        {{- end }}
        {{- with include "respkv.cacheMemory" . }}
        - --cache-memory={{ . }}
        {{- end }}
        {{- range $directive, $value := .Values.config }}
        - {{ printf "--%s=%s" $directive (include "respkv.directiveValue" $value) | include "respkv.argument" }}
        {{- end }}
      env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        - name: RESPKV_CLUSTER_ANNOUNCE_IP
          value: {{ printf "$(POD_NAME).%s" $domain | toJson }}
        - name: RESPKV_CLUSTER_PEERS
          value: {{ printf "%[1]s-0.%[2]s:6379 %[1]s-1.%[2]s:6379 %[1]s-2.%[2]s:6379" $name $domain | toJson }}
        {{- include "respkv.connection" . | nindent 8 }}
        {{- if $tls }}
        - {name: RESPKV_TLS_CERT_FILE, value: /etc/respkv/tls/tls.crt}
        - {name: RESPKV_TLS_KEY_FILE, value: /etc/respkv/tls/tls.key}
        {{- end }}
      ports:
        - {name: redis, containerPort: 6379}
        - {name: peer, containerPort: 16379}
        - {name: http, containerPort: 8080}
      # Passes while the node loads or lacks a quorum. It sends no password, so that a changed
      # password cannot restart all pods at once.
      livenessProbe:
        exec:
          command: [respkv, healthcheck, --live, --password=]
        initialDelaySeconds: 10
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /health/ready, port: http, scheme: {{ ternary "HTTP" "HTTPS" (empty $tls) }}}
        periodSeconds: 1
        timeoutSeconds: 1
        failureThreshold: 2
      # Keep serving until the Service has stopped sending new connections.
      lifecycle:
        preStop:
          exec:
            command: [sleep, "5"]
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: tmp, mountPath: /tmp}
        - {name: auth, mountPath: /etc/respkv/auth, readOnly: true}
        {{- if $tls }}
        - {name: tls, mountPath: /etc/respkv/tls, readOnly: true}
        {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    - name: auth
      secret:
        secretName: {{ include "respkv.secret" . | toJson }}
        defaultMode: 288 # 0440
    {{- if $tls }}
    - name: tls
      secret:
        secretName: {{ toJson $tls }}
        defaultMode: 288
    {{- end }}
{{- end }}
