{{/* Names, labels and ports. A template that is about one role takes (list $ "member") or (list $ "proxy"). */}}

{{/* A StatefulSet's name may have 52 characters, and a Service's must begin with a letter. */}}
{{- define "znoded.name" -}}
{{- $name := .Release.Name | replace "." "-" }}
{{- if not (regexMatch "^[a-z]" $name) }}{{ $name = print "znoded-" $name }}
{{- else if not (contains "znoded" $name) }}{{ $name = print $name "-znoded" }}
{{- end }}
{{- if gt (len $name) 52 }}{{ $name = print (trunc 43 $name) "-" (sha256sum $name | trunc 8) }}{{ end }}
{{- $name }}
{{- end }}

{{- define "znoded.roleName" -}}
{{ include "znoded.name" (first .) }}{{ if eq (last .) "proxy" }}-proxy{{ end }}
{{- end }}

{{/* The roles that have pods, separated by blanks. */}}
{{- define "znoded.roles" -}}
member{{ if .Values.proxies.replicas }} proxy{{ end }}
{{- end }}

{{/* Full names, so that they resolve from every namespace. */}}
{{- define "znoded.serviceHost" -}}
{{ include "znoded.roleName" . }}.{{ (first .).Release.Namespace }}.svc.{{ (first .).Values.clusterDomain }}
{{- end }}

{{- define "znoded.peerDomain" -}}
{{ include "znoded.name" . }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "znoded.secretName" -}}
{{ .Values.existingSecret | default (print (include "znoded.name" .) "-secrets") }}
{{- end }}

{{- define "znoded.tlsSecretName" -}}
{{- $tls := (first .).Values.tls }}
{{- $key := print (last .) "Secret" }}
{{- if not (or (get $tls $key) $tls.issuerRef) }}{{ fail (print "tls.enabled needs tls.issuerRef or tls." $key) }}{{ end }}
{{- get $tls $key | default (print (include "znoded.roleName" .) "-tls") }}
{{- end }}

{{- define "znoded.releaseSelector" -}}
app.kubernetes.io/name: znoded
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "znoded.selector" -}}
{{ include "znoded.releaseSelector" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes (list $ NAME). `labels` comes last, so that more can follow. */}}
{{- define "znoded.metadata" -}}
{{- $ := first . -}}
name: {{ last . | quote }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "znoded.releaseSelector" $ | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{/* Name -> number of each port for clients, as YAML. A service mesh reads the prefix of a name. */}}
{{- define "znoded.clientPorts" -}}
{{- if or (not .Values.tls.enabled) .Values.tls.keepPlainPort }}
tcp-client: 2181
{{- end }}
{{- if .Values.tls.enabled }}
tls-client: 2281
{{- end }}
{{- if .Values.api.enabled }}
tcp-api: 2380
{{- end }}
{{- end }}
