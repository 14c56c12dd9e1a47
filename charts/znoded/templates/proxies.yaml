{{- if .Values.proxies.replicas }}
{{- $role := list . "proxy" }}
{{- $name := include "znoded.roleName" $role -}}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "znoded.metadata" (list . $name) | nindent 2 }}
spec:
  replicas: {{ if .Values.members.maintenance }}0{{ else }}{{ int .Values.proxies.replicas }}{{ end }}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: {{ eq .Values.proxies.spreadOverNodes "required" | ternary 1 0 }}}
  selector:
    matchLabels: {{- include "znoded.selector" $role | nindent 6 }}
  template: {{- include "znoded.pod" $role | nindent 4 }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "znoded.metadata" (list . (include "znoded.configName" $role)) | nindent 2 }}
stringData:
  proxy.toml: |
    {{- include "znoded.config" $role | nindent 4 }}
{{- end }}
