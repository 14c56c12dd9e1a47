{{/* How long a member's stop may wait for the others. `--reuse-values` leaves out the defaults of new values. */}}
{{- define "znoded.stopWait" -}}
{{ dig "stopWaitSeconds" 3600 .Values.members | int }}
{{- end }}

{{/* A role's resources. The server fits its tree and its buffers into the memory limit, so there always is one. */}}
{{- define "znoded.resources" -}}
{{- $resources := deepCopy (.resources | default dict) }}
{{- with ($resources.requests | default dict).memory }}
{{- $_ := set $resources "limits" (merge ($resources.limits | default dict) (dict "memory" .)) }}
{{- end }}
{{- toJson $resources }}
{{- end }}

{{- define "znoded.revision" -}}
{{ include "znoded.pod" (list . "member") | sha256sum | trunc 16 }}
{{- end }}

{{- define "znoded.memberPod" -}}
{{ include "znoded.pod" (list . "member") | replace "ZNODED_OWN_REVISION" (include "znoded.revision" .) }}
{{- end }}

{{/* The pod template of a role. */}}
{{- define "znoded.pod" -}}
{{- $ := first . }}
{{- $isMember := eq (last .) "member" }}
{{- $values := $isMember | ternary $.Values.members $.Values.proxies }}
{{- $pods := $.Values.pods }}
{{- $stopWait := $isMember | ternary (include "znoded.stopWait" $ | int) 0 }}
{{- $grace := int $pods.terminationGracePeriodSeconds }}
{{- $selector := include "znoded.selector" . | fromYaml -}}
metadata:
  labels: {{- merge dict $selector $pods.labels | toYaml | nindent 4 }}
  annotations:
    # The configuration is read at the start, so a change has to replace the pods.
    checksum/config: {{ include "znoded.config" . | sha256sum | quote }}
    {{- if $isMember }}
    checksum/pod: "ZNODED_OWN_REVISION"
    {{- end }}
    {{- with $pods.annotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ add $grace $stopWait }}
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
        terminationGracePeriodSeconds: {{ $grace }}
      livenessProbe:
        httpGet: {path: /healthz, port: admin, scheme: {{ $scheme }}}
        timeoutSeconds: 5
        failureThreshold: 6
        terminationGracePeriodSeconds: {{ $grace }}
      readinessProbe:
        httpGet: {path: "/readyz{{ if $isMember }}?revision=ZNODED_OWN_REVISION{{ end }}", port: admin, scheme: {{ $scheme }}}
        periodSeconds: 2
      {{- if $stopWait }}
      {{- with dig "admin" "require" "" $values.config }}
      {{- if not (toString . | contains "token") }}
      {{- fail "the stop hook logs in with the operator token: add token to members.config.admin.require, or set members.stopWaitSeconds=0" }}
      {{- end }}
      {{- end }}
      # The pod runs on until the quorum can spare it. The hook's output goes to the pod's log.
      lifecycle:
        preStop:
          exec:
            command:
              - sh
              - -c
              - >-
                znoded pre-stop {{ include "znoded.name" $ }} --timeout {{ $stopWait }}{{ if eq $scheme "HTTPS" }} --https{{ end }}
                --data-dir {{ dig "data_dir" "/var/lib/znoded/data" $values.config | squote }} --account /etc/znoded/account
                2>&1 | tee -a /proc/1/fd/1
      {{- end }}
      resources: {{ include "znoded.resources" $values }}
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
        {{- if $stopWait }}
        - {name: account, mountPath: /etc/znoded/account, readOnly: true}
        {{- end }}
        {{- with $pods.volumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  volumes:
    - name: config
      secret: {secretName: {{ include "znoded.configName" . }}}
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
    {{- if $stopWait }}
    - name: account
      projected:
        sources:
          - serviceAccountToken: {path: token}
          - configMap:
              name: kube-root-ca.crt
              items: [{key: ca.crt, path: ca.crt}]
          - downwardAPI:
              items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
    {{- end }}
    {{- with $pods.volumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}
