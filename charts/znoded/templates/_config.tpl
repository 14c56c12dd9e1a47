{{/* The configuration files. */}}

{{/* Takes (list PREFIX TABLE), and writes dotted keys. Helm's toToml would turn whole numbers into floats. */}}
{{- define "znoded.toml" -}}
{{- $prefix := first . }}
{{- range $name, $value := last . }}
{{- $key := print $prefix (regexMatch "^[A-Za-z0-9_-]+$" $name | ternary $name (toJson $name)) }}
{{- if kindIs "map" $value }}{{ include "znoded.toml" (list (print $key ".") $value) }}
{{- else if not (kindIs "invalid" $value) }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "znoded.tlsFiles" -}}
certificate: /etc/znoded/tls/tls.crt
private_key: /etc/znoded/tls/tls.key
{{- end }}

{{- define "znoded.clientTls" -}}
{{ include "znoded.tlsFiles" . }}
{{- if ne .Values.tls.clientAuth "none" }}
client_ca: /etc/znoded/tls/ca.crt
client_auth: {{ .Values.tls.clientAuth }}
{{- end }}
{{- end }}

{{/* The chart's own keys for a role, as YAML. */}}
{{- define "znoded.ownConfig" -}}
{{- $ := first . }}
{{- $isMember := eq (last .) "member" }}
{{- $tls := $.Values.tls }}
{{- /* While TLS is being switched on, proxies come with and without a certificate, so no name can be required. */}}
{{- $acceptsPlain := dig "cluster" "tls" "port_unification" false $.Values.members.config }}
{{- $hosts := list }}
{{- range until (int $.Values.members.replicas) }}
{{- $hosts = append $hosts (printf "%s-%d.%s" (include "znoded.name" $) . (include "znoded.peerDomain" $)) }}
{{- end }}
admin: {listen: "tcp:8080"}
metrics: {listen: "tcp:7000"}
client:
  listen: [{{ if or (not $tls.enabled) $tls.keepPlainPort }}"tcp:2181"{{ end }}]
  {{- if $tls.enabled }}
  tls:
    listen: ["tcp:2281"]
    {{- /* A cluster that began without TLS still publishes port 2181, and so sends Curator there with TLS too. */}}
    {{- if and $isMember $tls.keepPlainPort }}
    port_unification: true
    {{- end }}
    {{- include "znoded.clientTls" $ | nindent 4 }}
  {{- end }}
{{- if $.Values.api.enabled }}
api:
  listen: "tcp:2380"
  {{- if $tls.enabled }}
  tls: {{- include "znoded.clientTls" $ | nindent 4 }}
  {{- end }}
{{- end }}
proxy:
  secret_file: /etc/znoded/secrets/proxy.secret
  {{- if not $isMember }}
  upstream: [{{ range $hosts }}"{{ . }}:2888", {{ end }}]
  {{- else if and $tls.enabled (not $acceptsPlain) }}
  hosts: [{{ include "znoded.serviceHost" (list $ "proxy") | quote }}]
  {{- end }}
cluster:
  {{- if $tls.enabled }}
  tls:
    {{- include "znoded.tlsFiles" $ | nindent 4 }}
    ca: /etc/znoded/tls/ca.crt
    verify_hosts: true
    {{- if and $isMember $acceptsPlain }}
    verify_incoming_hosts: false
    {{- end }}
  {{- end }}
{{- if $isMember }}
  listen: "tcp:2888"
  secret_file: /etc/znoded/secrets/cluster.secret
  members:
    {{- range $ordinal, $host := $hosts }}
    "{{ add1 $ordinal }}":
      peer: "{{ $host }}:2888"
      {{- /* Curator moves to the published port. With a plain and a TLS port, either would be wrong for some. */}}
      {{- if not (and $tls.enabled $tls.keepPlainPort) }}
      client: "{{ $host }}:{{ $tls.enabled | ternary 2281 2181 }}"
      {{- end }}
    {{- end }}
data_dir: /var/lib/znoded/data
{{- end }}
{{- end }}

{{/* The members' files get a new Secret at each change, so that a pod that restarts keeps those that it ran with. */}}
{{- define "znoded.configName" -}}
{{ include "znoded.roleName" . }}-config
{{- if eq (last .) "member" }}-{{ include "znoded.config" . | sha256sum | trunc 8 }}{{ end }}
{{- end }}

{{/* A role's file, without the key `member`. */}}
{{- define "znoded.config" -}}
{{- $values := eq (last .) "member" | ternary (first .).Values.members (first .).Values.proxies }}
{{- $config := mergeOverwrite (include "znoded.ownConfig" . | fromYaml) (deepCopy $values.config) }}
{{- include "znoded.toml" (list "" $config) | trim }}
{{- end }}
