{{- $name := include "znoded.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.podMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "znoded.metadata" (list . $name) | nindent 2 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "znoded.releaseSelector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # The alerts need one job for each cluster, with a name that starts with znoded, and role="proxy" on proxies.
      relabelings:
        - {action: replace, targetLabel: job, replacement: "znoded/{{ .Release.Namespace }}/{{ $name }}"}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        - action: replace
          targetLabel: role
          sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
          regex: (proxy)
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "znoded.metadata" (list . $name) | nindent 2 }}
    {{- with $monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- .Files.Get "files/prometheus-alerts.yml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "znoded.metadata" (list . (print $name "-dashboard")) | nindent 2 }}
    grafana_dashboard: "1"
data:
  znoded.json: {{ .Files.Get "files/grafana-dashboard.json" | toJson }}
{{- end }}
