{{/*
The spec of a Job. Takes "root", "component", "account", "timeout" in seconds and "args"; optionally "volumes", "mounts", and
"container" with further fields. Its pods have a `component` label of their own, so no Service, budget or workload selects them.
*/}}
{{- define "varve.jobSpec" -}}
activeDeadlineSeconds: {{ .timeout }}
# Each command resumes where it was interrupted.
backoffLimit: 3
template:
  metadata: {{- include "varve.podMetadata" . | nindent 4 }}
  spec:
    restartPolicy: Never
    serviceAccountName: {{ .account }}
    automountServiceAccountToken: {{ hasKey . "rules" }}
    {{- include "varve.podSettings" . | nindent 4 }}
    containers:
      - name: varve
        {{- include "varve.container" . | nindent 8 }}
        args: {{- toYaml .args | nindent 10 }}
        {{- .container | default (printf "resources: %s" (include "varve.commandResources" .) | fromYaml) | toYaml | nindent 8 }}
        {{- with .mounts }}
        volumeMounts: {{- toYaml . | nindent 10 }}
        {{- end }}
    {{- with .volumes }}
    volumes: {{- toYaml . | nindent 6 }}
    {{- end }}
{{- end }}

{{/* A Job with a service account of its own. Also takes that account's "rules", and for a hook its events in "hook". */}}
{{- define "varve.job" -}}
{{- $account := printf "%s-%s" (include "varve.name" .root) .component }}
{{- $spec := include "varve.jobSpec" (set . "account" $account) }}
{{- $annotations := dict }}
{{- $name := $account }}
{{- if .hook }}
{{- /* A failed job stays, with its log. */}}
{{- $annotations = dict "helm.sh/hook" .hook "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- else }}
{{- /* A Job is immutable and runs once. `helm template` always has revision 1, so "trigger" has what else must start a new one. */}}
{{- $name = printf "%s-%s" $account (print .root.Release.Revision $spec .trigger | sha256sum | trunc 8) }}
{{- end }}
{{- $early := empty .hook | ternary dict (merge (dict "helm.sh/hook-weight" "-1") $annotations) }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "varve.metadata" (dict "root" .root "name" $account "annotations" $early) | nindent 2 }}
{{ include "varve.grant" (dict "root" .root "name" $account "annotations" $early "rules" .rules "accounts" (list $account)) }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "varve.metadata" (dict "root" .root "component" .component "name" $name "annotations" $annotations) | nindent 2 }}
spec: {{- nindent 2 $spec }}
{{- end }}
