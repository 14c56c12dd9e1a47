{{- if .Values.networkPolicy.enabled }}
{{- $policy := .Values.networkPolicy }}
{{- $clientPorts := include "znoded.clientPorts" . | fromYaml | values | sortAlpha -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "znoded.metadata" (list . (include "znoded.name" .)) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "znoded.releaseSelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "znoded.releaseSelector" . | nindent 14 }}
    {{- range list (list $policy.clientsFrom $clientPorts) (list $policy.metricsFrom (list 7000)) (list $policy.adminFrom (list 8080)) }}
    {{- /* A rule with an empty `from` would admit everybody. */}}
    {{- if first . }}
    - from: {{ first . | toJson }}
      ports:
        {{- range last . }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
