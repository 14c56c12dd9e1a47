{{- if include "znoded.stopWait" . | int }}
{{- $name := include "znoded.name" . -}}
# The stop hook reads the number of replicas, and whether its own namespace is being deleted.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "znoded.metadata" (list . $name) | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [{{ quote $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [namespaces], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "znoded.metadata" (list . $name) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ quote $name }}}
subjects:
  - kind: ServiceAccount
    name: {{ .Values.pods.serviceAccountName | default "default" | quote }}
    namespace: {{ quote .Release.Namespace }}
{{- end }}
