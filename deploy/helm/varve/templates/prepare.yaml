{{- /*
Before the StatefulSet changes, drains the ingesters that it is about to lose. Also removes a `rollingUpdate` that the API server
added as a default: it is invalid with OnDelete, and server-side apply cannot remove it.

A rollback runs the hook as it was rendered for the earlier revision, and `helm template` has no cluster to ask. So the job reads the
StatefulSet itself, and `lookup` only saves an upgrade a job that has nothing to do.
*/}}
{{- $wanted := int .Values.ingester.replicas }}
{{- if and (dig "quorumGuard" true .Values.ingester) (gt $wanted 0) }}
{{- $set := printf "%s-ingester" (include "varve.name" .) }}
{{- $live := (lookup "apps/v1" "StatefulSet" .Release.Namespace $set).spec | default dict }}
{{- $current := int $live.replicas }}
{{- $shrinks := and (gt $current $wanted) (ge $current 3) }}
{{- $switches := and (include "varve.rolls" .) ($live.updateStrategy).rollingUpdate }}
{{- $hook := or (not $live) $shrinks $switches | empty | ternary "pre-rollback" "pre-upgrade,pre-rollback" }}
{{- $args := list "kubernetes" "prepare" (print "--statefulset=" $set) (print "--replicas=" $wanted) }}
{{- $mounts := include "varve.clientMounts" . | fromYamlArray | default list }}
{{- $volumes := include "varve.clientVolumes" . | fromYamlArray | default list }}
{{- /* Only the extra volumes that web.client uses: others may not exist yet, or not be shareable. */}}
{{- range $mount := .Values.extraVolumeMounts }}
{{- if contains $mount.mountPath (include "varve.client" $) }}
{{- $mounts = append $mounts $mount }}
{{- range $.Values.extraVolumes }}{{ if eq .name $mount.name }}{{ $volumes = append $volumes . | uniq }}{{ end }}{{ end }}
{{- end }}
{{- end }}
{{- /* Argo CD also runs this hook before the first sync, when no Secret of the application exists. Only a drain reads the files. */}}
{{- $volumes = deepCopy $volumes }}
{{- range $volume := $volumes }}
{{- range $source := append (($volume.projected).sources | default list) $volume }}
{{- range pick $source "secret" "configMap" }}{{ $_ := set . "optional" true }}{{ end }}
{{- end }}
{{- end }}
{{- include "varve.job" (dict "root" $ "component" "prepare" "hook" $hook "mounts" $mounts "volumes" $volumes
  "timeout" (.Values.ingester.drainTimeoutSeconds | default 3600 | int)
  "args" (include "varve.clientArgs" . | fromYamlArray | concat $args)
  "rules" (printf "- {apiGroups: [apps], resources: [statefulsets], verbs: [get, patch], resourceNames: [%s]}" $set)) }}
{{- end }}
