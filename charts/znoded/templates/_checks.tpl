{{/*
Takes (list $ STATEFULSET PODS) as they run now, a missing pod as an empty table. Refuses an upgrade that would cost the
quorum. The stop hook guards the same for a rollback or `helm template`, but can only wait for a limited time.
*/}}
{{- define "znoded.checkUpgrade" -}}
{{- $ := first . }}
{{- $set := index . 1 }}
{{- $pods := last . }}
{{- $name := include "znoded.name" $ }}
{{- $replicas := int $.Values.members.replicas }}
{{- $revision := include "znoded.revision" $ }}
{{- $quorum := min $replicas (len $pods) | int | include "znoded.quorum" | int }}
{{- $ready := 0 }}
{{- $down := list }}
{{- $awaited := list }}
{{- $leaving := list }}
{{- $hasFormed := true }}
{{- range $ordinal, $pod := $pods }}
  {{- $isReady := false }}
  {{- range dig "status" "conditions" list $pod }}
    {{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = not $pod.metadata.deletionTimestamp }}{{ end }}
  {{- end }}
  {{- if $isReady }}{{ $ready = add1 $ready }}{{ end }}

  {{- /* Bootstrap needs every member, so there is no cluster while one of the first pods has not started. */}}
  {{- if eq (dig "status" "phase" "" $pod) "Pending" }}
    {{- $age := sub (include "znoded.created" $pod) (include "znoded.created" $set) }}
    {{- if le $age 2 }}{{ $hasFormed = false }}{{ end }}
  {{- end }}

  {{- if ge $ordinal $replicas }}
    {{- if and $isReady (not (include "znoded.removesItself" (list $ $pod))) }}{{ $leaving = append $leaving (add1 $ordinal) }}{{ end }}
  {{- else if not $isReady }}
    {{- $down = append $down (printf "%s-%d" $name $ordinal) }}
  {{- else if ne (dig "metadata" "annotations" "checksum/pod" "" $pod) $revision }}
    {{- /* The controller goes from the last pod to the first, and waits only for those that it has passed. */}}
    {{- $awaited = $down }}
  {{- end }}
{{- end }}

{{- $left := sub (min $replicas (len $pods)) (len $awaited) }}
{{- if and $hasFormed $leaving }}
  {{- fail (printf (print
    "members.replicas=%d would stop members that vote, and their pods have no stop hook that removes them. First run "
    "`kubectl -n %s exec %s-0 -- znoded members remove %s --data-dir /var/lib/znoded/data`, and wait until those pods are "
    "not ready") $replicas $.Release.Namespace $name (join " " $leaving)) }}
{{- else if and $hasFormed $awaited (eq $left $quorum) (ge $ready $quorum) (not $.Values.members.manualUpdate) }}
  {{- fail (printf (print
    "%s not ready, so replacing another member would lose the quorum. Wait, or if this upgrade is the repair: upgrade with "
    "members.manualUpdate=true, delete the pods that are not ready, and upgrade again with members.manualUpdate=false")
    (print (join ", " $awaited) (eq (len $awaited) 1 | ternary " is" " are"))) }}
{{- end }}
{{- end }}

{{- define "znoded.quorum" -}}
{{ div . 2 | add1 }}
{{- end }}

{{- define "znoded.created" -}}
{{ toDate "2006-01-02T15:04:05Z07:00" .metadata.creationTimestamp | unixEpoch }}
{{- end }}

{{/* Takes (list $ POD). Not empty if the kubelet would run this pod's stop hook, and the Role stays bound to its account. */}}
{{- define "znoded.removesItself" -}}
{{- $ := first . }}
{{- $pod := last . }}
{{- $account := $.Values.pods.serviceAccountName | default "default" }}
{{- if and (include "znoded.stopWait" $ | int) (eq $account $pod.spec.serviceAccountName) }}
{{- $hasHook := false }}
{{- range $pod.spec.containers }}
{{- if and (eq .name "znoded") .lifecycle }}{{ $hasHook = true }}{{ end }}
{{- end }}
{{- range $pod.status.containerStatuses }}{{ if and $hasHook (eq .name "znoded") (hasKey .state "running") }}yes{{ end }}{{ end }}
{{- end }}
{{- end }}
