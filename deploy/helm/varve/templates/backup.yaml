{{- $backup := .Values.backup | default dict }}
{{- if $backup.url }}
{{- $name := include "varve.name" . }}
{{- $args := concat (list "backup" $backup.url) (include "varve.clientArgs" . | fromYamlArray) }}
{{- with $backup.keep }}{{ $args = append $args (print "--keep=" (int .)) }}{{ end }}
{{- $container := dict "env" (include "varve.env" (dict "root" $ "defaults" dict) | fromYamlArray)
  "resources" ($backup.resources | default (fromYaml "{requests: {cpu: 100m, memory: 1Gi}, limits: {memory: 1Gi}}")) }}
{{- with $backup.secret | default .Values.archive.secret }}
{{- $_ := set $container "envFrom" (list (dict "secretRef" (dict "name" .))) }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "varve.metadata" (dict "root" $ "component" "backup" "name" (print $name "-backup")) | nindent 2 }}
spec:
  schedule: {{ $backup.schedule | default "0 2 * * *" | quote }}
  # Of two backups to one location, one would fail.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      {{- /* A backup that hangs blocks the next ones for at most a day. */}}
      {{- include "varve.jobSpec" (dict "root" $ "component" "backup" "account" (include "varve.sharedAccount" .)
        "timeout" 86400 "args" $args "container" $container
        "mounts" (concat (include "varve.clientMounts" . | fromYamlArray) (.Values.extraVolumeMounts | default list))
        "volumes" (concat (include "varve.clientVolumes" . | fromYamlArray) (.Values.extraVolumes | default list))) | nindent 6 }}
{{- end }}
