{{- if .Values.disruptionBudget.enabled }}
{{- range include "znoded.roles" . | splitList " " }}
{{- $role := list $ . }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "znoded.metadata" (list $ (include "znoded.roleName" $role)) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "znoded.selector" $role | nindent 6 }}
{{- end }}
{{- end }}
