{{/* Distinguishes the aliases of this chart in one release. Helm puts the alias in Chart.Name. */}}
{{- define "respkv.alias" -}}
{{ .Values.nameOverride | default .Chart.Name | lower | replace "_" "-" }}
{{- end }}

{{- define "respkv.nameWithoutAlias" -}}
{{ ternary .Release.Name (printf "%s-respkv" .Release.Name) (contains "respkv" .Release.Name) }}
{{- end }}

{{/* The name of the StatefulSet, and the prefix of all other names. A pod's revision label, which
adds 11 characters to it, may have 63. */}}
{{- define "respkv.name" -}}
{{- $alias := include "respkv.alias" . -}}
{{- $name := ternary (include "respkv.nameWithoutAlias" .) (printf "%s-%s" .Release.Name $alias) (eq $alias "respkv") -}}
{{- if gt (len $name) 52 }}{{ fail (printf "the release name is too long: use at most %d characters" (sub 51 (len $alias))) }}{{ end -}}
{{- $name -}}
{{- end }}

{{/* The DNS domain in which each node has its pod's name. */}}
{{- define "respkv.domain" -}}
{{ include "respkv.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "respkv.secret" -}}
{{ .Values.auth.existingSecret | default (include "respkv.name" .) }}
{{- end }}

{{/* The settings that running nodes cannot change in a rolling update. */}}
{{- define "respkv.fixed" -}}
mode {{ .Values.mode }}, TLS {{ ternary "off" "on" (empty .Values.tls.existingSecret) }}, clusterDomain {{ .Values.clusterDomain }}
{{- end }}

{{- define "respkv.labels" -}}
app.kubernetes.io/name: respkv
app.kubernetes.io/instance: {{ .Release.Name | toJson }}
{{- end }}

{{/* Keeps the selectors of aliases apart. It is empty without one, as selectors are immutable. */}}
{{- define "respkv.componentSuffix" -}}
{{- $alias := include "respkv.alias" . -}}
{{- if ne $alias "respkv" }}-{{ $alias }}{{ end -}}
{{- end }}

{{- define "respkv.nodeLabels" -}}
{{ include "respkv.labels" . }}
app.kubernetes.io/component: node{{ include "respkv.componentSuffix" . }}
{{- end }}

{{- define "respkv.backupLabels" -}}
{{ include "respkv.labels" . }}
app.kubernetes.io/component: backup{{ include "respkv.componentSuffix" . }}
{{- end }}

{{/* One argument of a container. Kubernetes would expand $(NAME) in it, and reads $$ as $. */}}
{{- define "respkv.argument" -}}
{{ . | replace "$" "$$" | toJson }}
{{- end }}

{{/* A directive's value. YAML has turned yes and no into booleans, and 1000000 into 1e+06. */}}
{{- define "respkv.directiveValue" -}}
{{- if kindIs "string" . }}{{ . }}
{{- else if kindIs "bool" . }}{{ ternary "yes" "no" . }}
{{- else }}{{ toJson . }}
{{- end }}
{{- end }}

{{/* What the pods of nodes and backup have in common. */}}
{{- define "respkv.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- $id := .Values.userId | default "auto" }}
  {{- if eq (toString $id) "auto" }}
  {{- $id = ternary "none" 999 (.Capabilities.APIVersions.Has "security.openshift.io/v1") }}
  {{- end }}
  {{- if ne (toString $id) "none" }}
  runAsUser: {{ int $id }}
  runAsGroup: {{ int $id }}
  fsGroup: {{ int $id }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
priorityClassName: {{ toJson .Values.priorityClassName }}
{{- end }}

{{/* Three eighths of the pod's memory limit. Below 512Mi the server's own default fits better. */}}
{{- define "respkv.cacheMemory" -}}
{{- $limit := dig "limits" "memory" 0 (.Values.resources | default dict) | toString }}
{{- $unit := regexFind "[kKMGTP]i?$" $limit }}
{{- $factors := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- $mebibytes := divf (mulf (trimSuffix $unit $limit) (get $factors $unit)) 1048576 | int64 }}
{{- if and (ge $mebibytes 512) (not (hasKey (.Values.config | default dict) "cache-memory")) }}
{{- div (mul $mebibytes 3) 8 }}mb
{{- end }}
{{- end }}

{{- define "respkv.container" -}}
image: {{ required "set image to an image built from respkv's Dockerfile" .Values.image | toJson }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The variables with which both the server and the tools find the password and the port. */}}
{{- define "respkv.connection" -}}
- {name: RESPKV_REQUIREPASS_FILE, value: /etc/respkv/auth/password}
{{- if .Values.tls.existingSecret }}
- {name: RESPKV_PORT, value: "0"}
- {name: RESPKV_TLS_PORT, value: "6379"}
- {name: RESPKV_TLS_CA_CERT_FILE, value: /etc/respkv/tls/ca.crt}
{{- end }}
{{- end }}
