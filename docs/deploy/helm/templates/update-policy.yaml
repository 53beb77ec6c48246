{{- if and (ne (toString .Values.updatePolicy) "false") (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
{{- $name := include "respkv.name" . }}
{{- /*
Makes a rolling update wait while any pod is down. The disruption budget alone does not, because the
StatefulSet controller deletes pods instead of evicting them. A policy can read one object, and two
are needed: the StatefulSet counts a stopping pod as ready, and the budget's count may be too late.

Once the last binding for a kind is deleted, the API server stops refreshing its copies of that kind
until it restarts. So the objects outlast the release, and the rules ignore a copy from before the pod.
*/}}
{{- range $kind, $api := dict "StatefulSet" "apps/v1" "PodDisruptionBudget" "policy/v1" }}
{{- $policy := printf "%s.%s.%s" $name $.Release.Namespace (lower $kind) }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ toJson $policy }}
  labels: {{- include "respkv.labels" $ | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  paramKind: {apiVersion: {{ $api }}, kind: {{ $kind }}}
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ toJson $.Release.Namespace }}}
    objectSelector:
      matchLabels: {{- include "respkv.nodeLabels" $ | nindent 8 }}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE], scope: Namespaced}
  matchConditions:
    # kubectl and the garbage collector set a propagation policy; the StatefulSet controller does not.
    - name: deleted-by-controller
      expression: "!has(request.options.propagationPolicy)"
    - name: serving
      expression: >-
        !has(oldObject.metadata.deletionTimestamp) && has(oldObject.status.conditions)
        && oldObject.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')
        && !oldObject.status.conditions.exists(c, c.type == 'DisruptionTarget' && c.status == 'True')
  variables:
    - name: number # beyond the last one when scaling down
      expression: int(oldObject.metadata.name.substring(size(params.metadata.name) + 1))
  validations:
    - expression: >-
        {{- if eq $kind "StatefulSet" }}
        params.status.?readyReplicas.orValue(0) >= params.spec.replicas
        || variables.number >= params.spec.replicas
        || !oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.uid == params.metadata.uid)
        {{- else }}
        params.status.currentHealthy >= params.status.expectedPods
        || variables.number >= params.status.expectedPods
        || params.status.?conditions.orValue([]).all(c,
        timestamp(c.lastTransitionTime) < timestamp(oldObject.metadata.creationTimestamp))
        {{- end }}
      message: another respkv pod is not ready; the update continues once all pods are ready
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ toJson $policy }}
  labels: {{- include "respkv.labels" $ | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: {{ toJson $policy }}
  paramRef:
    name: {{ toJson $name }}
    namespace: {{ toJson $.Release.Namespace }}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
{{- end }}
