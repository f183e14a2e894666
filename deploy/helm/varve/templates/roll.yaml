{{- /*
Replaces outdated ingesters. Kubernetes' own rolling update would stop a ready pod while one with a lower ordinal is unavailable.
This is not a hook, so that Helm accepts the next upgrade or rollback while it waits: that may be the repair.
*/}}
{{- if include "varve.rolls" . }}
{{- $set := printf "%s-ingester" (include "varve.name" .) }}
{{- $timeout := mul 1200 .Values.ingester.replicas }}
{{- $pods := list }}
{{- range until (int .Values.ingester.replicas) }}{{ $pods = append $pods (printf "%s-%d" $set .) }}{{ end }}
{{- $rules := printf `
- {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [%s]}
- {apiGroups: [""], resources: [pods], verbs: [list]}
- {apiGroups: [""], resources: [pods], verbs: [delete], resourceNames: %[2]s}
- {apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: %[2]s}` $set (toJson $pods) }}
{{- /* The command times out first, so that it logs which pod it waits for. */}}
{{- include "varve.job" (dict "root" $ "component" "roll" "rules" $rules "timeout" (add $timeout 60)
  "args" (list "kubernetes" "roll" (print "--statefulset=" $set) (printf "--timeout=%ds" $timeout))
  "trigger" (include "varve.pod" (dict "root" $ "component" "ingester"))) }}
{{- end }}
