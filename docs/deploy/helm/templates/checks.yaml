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

{{- /* Version 0.1.0 of the chart ignored the alias. A new name would start with empty volumes. */}}
{{- $former := include "respkv.nameWithoutAlias" . }}
{{- if and (ne $former $name) (not .Values.nameOverride) }}
{{- $annotations := dig "metadata" "annotations" dict (lookup "apps/v1" "StatefulSet" .Release.Namespace $former) }}
{{- if and (hasKey $annotations "respkv/fixed") (not (hasKey $annotations "respkv/pod-checksum")) }}
{{- fail (printf "set %s.nameOverride: to respkv to keep the StatefulSet %s and its data, or to %s for a new deployment" .Chart.Name $former (include "respkv.alias" .)) }}
{{- end }}
{{- end }}

{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $installed := dig "metadata" "annotations" "respkv/fixed" "" . }}
{{- if ne $installed (include "respkv.fixed" $) }}
{{- fail (printf "this release has %s. To change that, install another release and restore a backup into it" $installed) }}
{{- end }}

{{- $restarts := ne (dig "metadata" "annotations" "respkv/pod-checksum" "" .) (include "respkv.node" $ | sha256sum) }}
{{- $down := list }}
{{- $members := list }}
{{- range $number := until (int .spec.replicas) }}
{{- $pod := printf "%s-%d" $name $number }}
{{- $found := lookup "v1" "Pod" $.Release.Namespace $pod }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list $found }}
{{- if and (eq .type "Ready") (eq .status "True") }}
{{- $isReady = not $found.metadata.deletionTimestamp }}
{{- end }}
{{- end }}
{{- if not $isReady }}
{{- $down = append $down $pod }}
{{- else if ge $number (int $.Values.replicas) }}
{{- $members = append $members (printf "%s.%s:6379" $pod (include "respkv.domain" $)) }}
{{- else if and $down $restarts (ne (toString $.Values.updateCheck) "false") }}
{{- fail (printf "this update would stop %s while %s is not ready, which can lose the quorum. Repair that pod first. If the update is the repair, see 'Update while a pod is down' in docs/deploy/kubernetes.md" $pod (first $down)) }}
{{- end }}
{{- end }}

{{- /* A member whose pod is deleted still counts in the quorum, as a failed node. */}}
{{- if $members }}
{{- fail (printf "remove the nodes before you lower replicas: kubectl exec --namespace %s %s-0 -- respkv cluster remove %s" $.Release.Namespace $name (join " " $members)) }}
{{- end }}
{{- end }}
