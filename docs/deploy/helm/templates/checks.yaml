{{/* Refuses values that would break the deployment. This file renders nothing. */}}
{{- $name := include "respkv.name" . }}

{{- $managed := list "port" "tls-port" "http-port" "cluster-port" "dir" "processes" "daemonize" "cluster-enabled" "cluster-peers" "cluster-join" "cluster-announce-ip" "tls-cluster" "http-tls" "tls-cert-file" "tls-key-file" "tls-ca-cert-file" "requirepass" "requirepass-file" "cluster-secret" "cluster-secret-file" }}
{{- range keys .Values.config }}
{{- if has . $managed }}
{{- fail (printf "remove config.%s: the chart sets it, from mode, auth and tls" .) }}
{{- end }}
{{- end }}

{{- if and .Values.auth.acceptPreviousClusterSecret (not .Values.auth.existingSecret) }}
{{- fail "auth.acceptPreviousClusterSecret needs auth.existingSecret: a Secret that also has the key cluster-secret-previous" }}
{{- end }}

{{- if and (hasPrefix "/" .Values.backup.url) (not .Values.backup.existingClaim) }}
{{- fail "backup.url is a directory: set backup.existingClaim to the volume that holds it" }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $installed := dig "metadata" "annotations" "respkv/fixed" "" . }}
{{- if ne $installed (include "respkv.fixed" $) }}
{{- fail (printf "this release has %s. To change that, install another release and restore a backup into it" $installed) }}
{{- end }}

{{- /* A member whose pod is deleted still counts in the quorum, as a failed node. */}}
{{- $members := list }}
{{- range untilStep (int $.Values.replicas) (int .spec.replicas) 1 }}
{{- $pod := printf "%s-%d" $name . }}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $pod) }}
{{- if and (eq .type "Ready") (eq .status "True") }}
{{- $members = append $members (printf "%s.%s:6379" $pod (include "respkv.domain" $)) }}
{{- end }}
{{- end }}
{{- end }}
{{- if $members }}
{{- fail (printf "remove the nodes before you lower replicas: kubectl exec --namespace %s %s-0 -- respkv cluster remove %s" $.Release.Namespace $name (join " " $members)) }}
{{- end }}
{{- end }}
