{{- if and .Values.tls.enabled .Values.tls.issuerRef }}
{{- range include "znoded.roles" . | splitList " " }}
{{- if not (get $.Values.tls (print . "Secret")) }}
{{- $role := list $ . }}
{{- $name := include "znoded.roleName" $role }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "znoded.metadata" (list $ $name) | nindent 2 }}
spec:
  secretName: {{ include "znoded.tlsSecretName" $role }}
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  commonName: {{ $name }}
  usages: [digital signature, key encipherment, server auth, client auth]
  dnsNames:
    - {{ include "znoded.serviceHost" $role }}
    - {{ $name }}.{{ $.Release.Namespace }}.svc
    - {{ $name }}.{{ $.Release.Namespace }}
    - {{ $name }}
    {{- if eq . "member" }}
    - "*.{{ include "znoded.peerDomain" $ }}"
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
