{{- if not .Values.existingSecret }}
{{- $name := include "znoded.secretName" . }}
{{- $present := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict -}}
apiVersion: v1
kind: Secret
metadata: {{- include "znoded.metadata" (list . $name) | nindent 2 }}
data:
  {{- range list "cluster.secret" "proxy.secret" }}
  {{ . }}: {{ get $present . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
