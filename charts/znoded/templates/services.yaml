{{- range include "znoded.roles" . | splitList " " }}
{{- $role := list $ . }}
---
apiVersion: v1
kind: Service
metadata: {{- include "znoded.metadata" (list $ (include "znoded.roleName" $role)) | nindent 2 }}
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {{- include "znoded.selector" $role | nindent 4 }}
  ports:
    {{- range $name, $port := include "znoded.clientPorts" $ | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}}
    {{- end }}
{{- end }}
