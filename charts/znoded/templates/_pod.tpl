{{/* The pod template of a role. */}}
{{- define "znoded.pod" -}}
{{- $ := first . }}
{{- $isMember := eq (last .) "member" }}
{{- $values := $isMember | ternary $.Values.members $.Values.proxies }}
{{- $pods := $.Values.pods }}
{{- $selector := include "znoded.selector" . | fromYaml -}}
metadata:
  labels: {{- merge dict $selector $pods.labels | toYaml | nindent 4 }}
  annotations:
    # The configuration is read at the start, so a change has to replace the pods.
    checksum/config: {{ include "znoded.config" . | sha256sum | quote }}
    {{- with $pods.annotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ int $pods.terminationGracePeriodSeconds }}
  securityContext: {{ toJson $pods.securityContext }}
  {{- $optional := dict "serviceAccountName" $pods.serviceAccountName "priorityClassName" $pods.priorityClassName
        "imagePullSecrets" $.Values.image.pullSecrets "nodeSelector" $values.nodeSelector "tolerations" $values.tolerations }}
  {{- range $key, $value := $optional }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  {{- if ne $values.spreadOverZones "none" }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: {{ eq $values.spreadOverZones "required" | ternary "DoNotSchedule" "ScheduleAnyway" }}
      labelSelector:
        matchLabels: {{ toJson $selector }}
  {{- end }}
  {{- $sameNode := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $selector) }}
  {{- if ne $values.spreadOverNodes "none" }}
  affinity:
    podAntiAffinity:
      {{- if eq $values.spreadOverNodes "required" }}
      requiredDuringSchedulingIgnoredDuringExecution:
        - {{ toJson $sameNode }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        - {weight: 100, podAffinityTerm: {{ toJson $sameNode }}}
      {{- end }}
  {{- end }}
  containers:
    - name: znoded
      image: {{ print $.Values.image.repository ":" ($.Values.image.tag | default $.Chart.AppVersion) | quote }}
      imagePullPolicy: {{ $.Values.image.pullPolicy }}
      {{- if $isMember }}
      command: [znoded, serve, "--config=/etc/znoded/config/$(POD_NAME).toml"]
      {{- else }}
      command: [znoded, proxy, --config=/etc/znoded/config/proxy.toml]
      {{- end }}
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef: {fieldPath: metadata.name}
        {{- with $pods.env }}{{ toYaml . | nindent 8 }}{{ end }}
      ports:
        {{- range $name, $port := include "znoded.clientPorts" $ | fromYaml }}
        - {name: {{ $name }}, containerPort: {{ $port }}}
        {{- end }}
        {{- if $isMember }}
        - {name: tcp-peer, containerPort: 2888}
        {{- end }}
        - {name: admin, containerPort: 8080}
        - {name: metrics, containerPort: 7000}
      {{- $scheme := dig "admin" "tls" "" $values.config | empty | ternary "HTTP" "HTTPS" }}
      # Recovery takes time in proportion to the data: up to 15 minutes are allowed.
      startupProbe:
        httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
        periodSeconds: 2
        failureThreshold: 450
      livenessProbe:
        httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: admin, scheme: {{ $scheme }}}
        periodSeconds: 2
      resources: {{ toJson $values.resources }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: config, mountPath: /etc/znoded/config, readOnly: true}
        - {name: secrets, mountPath: /etc/znoded/secrets, readOnly: true}
        - {name: tmp, mountPath: /tmp}
        {{- if $.Values.tls.enabled }}
        - {name: tls, mountPath: /etc/znoded/tls, readOnly: true}
        {{- end }}
        {{- if $isMember }}
        - {name: data, mountPath: /var/lib/znoded}
        {{- end }}
        {{- with $pods.volumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  volumes:
    - name: config
      secret: {secretName: {{ include "znoded.roleName" . }}-config}
    - name: secrets
      secret:
        secretName: {{ include "znoded.secretName" $ | quote }}
        items:
          - {key: proxy.secret, path: proxy.secret}
          {{- if $isMember }}
          - {key: cluster.secret, path: cluster.secret}
          {{- end }}
    - name: tmp
      emptyDir: {}
    {{- if $.Values.tls.enabled }}
    - name: tls
      secret: {secretName: {{ include "znoded.tlsSecretName" . | quote }}}
    {{- end }}
    {{- with $pods.volumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}
