{{- if and (ne (toString .Values.updatePolicy) "false") (semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version) }}
{{- $name := include "respkv.name" . }}
{{- $policy := printf "%s.%s.respkv" $name .Release.Namespace }}
# Makes a rolling update wait while any pod is not ready. The disruption budget does not apply to
# updates, because the StatefulSet controller deletes pods instead of evicting them.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ toJson $policy }}
  labels: {{- include "respkv.labels" . | nindent 4 }}
spec:
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ toJson .Release.Namespace }}}
    objectSelector:
      matchLabels: {{- include "respkv.nodeLabels" . | nindent 8 }}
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
    - name: isKept # false when scaling down or uninstalling
      expression: >-
        oldObject.metadata.?ownerReferences.orValue([]).exists(o, o.uid == params.metadata.uid)
        && int(oldObject.metadata.name.substring(size(params.metadata.name) + 1)) < params.spec.replicas
  validations:
    - expression: >-
        !variables.isKept || params.status.?readyReplicas.orValue(0) >= params.spec.replicas
      message: another respkv pod is not ready; the update continues once all pods are ready
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ toJson $policy }}
  labels: {{- include "respkv.labels" . | nindent 4 }}
spec:
  policyName: {{ toJson $policy }}
  paramRef:
    name: {{ toJson $name }}
    namespace: {{ toJson .Release.Namespace }}
    parameterNotFoundAction: Allow
  validationActions: [Deny]
{{- end }}
