{{- if .Values.members.maintenance }}
{{- $name := include "znoded.name" . }}
{{- /* A member's pod, for its credentials and its place, without what runs and watches a server. */}}
{{- $spec := (include "znoded.memberPod" . | fromYaml).spec }}
{{- $container := pick (first $spec.containers) "name" "image" "imagePullPolicy" "env" "resources" "securityContext" "volumeMounts" }}
{{- $_ := set $container "command" (list "sleep" "infinity") }}
{{- $volumes := $spec.volumes }}
{{- $spec = omit $spec "affinity" "topologySpreadConstraints" }}
{{- $_ = set $spec "containers" (list $container) }}
{{- $_ = set $spec "terminationGracePeriodSeconds" 1 }}
{{- range until (int .Values.members.replicas) }}
{{- $claim := dict "name" "data" "persistentVolumeClaim" (dict "claimName" (printf "data-%s-%d" $name .)) }}
{{- $_ = set $spec "volumes" (append $volumes $claim) }}
---
apiVersion: v1
kind: Pod
metadata: {{- include "znoded.metadata" (list $ (printf "%s-maintenance-%d" $name .)) | nindent 2 }}
    app.kubernetes.io/component: maintenance
spec: {{ toJson $spec }}
{{- end }}
{{- end }}
