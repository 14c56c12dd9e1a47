{{- $name := include "znoded.name" . }}
{{- $role := list . "member" }}
{{- $configName := include "znoded.configName" $role }}
{{- /* `helm template` finds nothing here. */}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $pods := list }}
{{- range until (dig "spec" "replicas" 0 $set | int) }}
{{- $pods = append $pods (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .)) }}
{{- end }}
{{- if not .Values.members.maintenance }}{{ include "znoded.checkUpgrade" (list . $set $pods) }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "znoded.metadata" (list . $name) | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ if .Values.members.maintenance }}0{{ else }}{{ int .Values.members.replicas }}{{ end }}
  # Bootstrap needs all members; with OrderedReady the first pod would wait for the second forever.
  podManagementPolicy: Parallel
  updateStrategy:
    {{- if .Values.members.manualUpdate }}
    type: OnDelete
    rollingUpdate: null
    {{- else }}
    type: RollingUpdate
    rollingUpdate: {partition: 0}
    {{- end }}
  selector:
    matchLabels: {{- include "znoded.selector" $role | nindent 6 }}
  template: {{- include "znoded.memberPod" . | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.members.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.members.storage.size }}}
---
apiVersion: v1
kind: Service
metadata: {{- include "znoded.metadata" (list . (print $name "-peers")) | nindent 2 }}
spec:
  clusterIP: None
  # Members must find each other before any of them is ready.
  publishNotReadyAddresses: true
  ipFamilyPolicy: PreferDualStack
  selector: {{- include "znoded.selector" $role | nindent 4 }}
  ports:
    - {name: tcp-peer, port: 2888}
    {{- range $portName, $port := include "znoded.clientPorts" . | fromYaml }}
    - {name: {{ $portName }}, port: {{ $port }}}
    {{- end }}
---
# A Secret, because members.config may hold passwords. Each pod reads the file that has its name.
apiVersion: v1
kind: Secret
metadata: {{- include "znoded.metadata" (list . $configName) | nindent 2 }}
  annotations:
    argocd.argoproj.io/sync-options: PruneLast=true
stringData:
  {{- range until (int .Values.members.replicas) }}
  {{ $name }}-{{ . }}.toml: |
    member = {{ add1 . }}
    {{- include "znoded.config" $role | nindent 4 }}
  {{- end }}
{{- /* The Secrets that running pods still mount. The next upgrade drops them. */}}
{{- $mounted := list }}
{{- range $pods }}
{{- range dig "spec" "volumes" list . }}
{{- if eq .name "config" }}{{ $mounted = append $mounted .secret.secretName }}{{ end }}
{{- end }}
{{- end }}
{{- range without (uniq $mounted) $configName }}
{{- with lookup "v1" "Secret" $.Release.Namespace . }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "znoded.metadata" (list $ .metadata.name) | nindent 2 }}
data: {{ toJson .data }}
{{- end }}
{{- end }}
