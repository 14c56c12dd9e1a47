{{- $name := include "znoded.name" . }}
{{- $role := list . "member" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "znoded.metadata" (list . $name) | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ int .Values.members.replicas }}
  # Bootstrap needs all members; with OrderedReady the first pod would wait for the second forever.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "znoded.selector" $role | nindent 6 }}
  template: {{- include "znoded.pod" $role | nindent 4 }}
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
metadata: {{- include "znoded.metadata" (list . (print $name "-config")) | nindent 2 }}
stringData:
  {{- range until (int .Values.members.replicas) }}
  {{ $name }}-{{ . }}.toml: |
    member = {{ add1 . }}
    {{- include "znoded.config" $role | nindent 4 }}
  {{- end }}
