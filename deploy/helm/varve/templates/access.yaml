{{- define "varve.discoveryRules" -}}
{{- $isClusterWide := .Values.discovery.clusterWide }}
{{- $readsResources := (.Values.kubernetesResources).enabled -}}
# Read-only access for kubernetes_sd_configs, without Secrets.
- apiGroups: [""]
  resources: [pods, services, endpoints{{ if $isClusterWide }}, nodes, nodes/metrics, namespaces{{ end }}]
  verbs: [get, list, watch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [get, list, watch]
- apiGroups: [networking.k8s.io]
  resources: [ingresses]
  verbs: [get, list, watch]
# For attach_metadata.
- apiGroups: [apps]
  resources: [replicasets]
  verbs: [get, list, watch]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch]
{{- if $readsResources }}
- apiGroups: [monitoring.coreos.com]
  resources: [servicemonitors, podmonitors, probes, prometheusrules, scrapeconfigs, alertmanagerconfigs]
  verbs: [get, list, watch]
{{- end }}
{{- if $isClusterWide }}
- nonResourceURLs: [/metrics, /metrics/cadvisor{{ if $readsResources }}, /metrics/slis{{ end }}]
  verbs: [get]
{{- end }}
{{- end }}

{{- $name := include "varve.name" . }}
{{- /* For objects outside the release's namespace. */}}
{{- $globalName := printf "%s-%s" $name .Release.Namespace }}
{{- if not .Values.serviceAccount.existingName }}
{{- $annotations := .Values.serviceAccount.annotations }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "varve.metadata" (dict "root" $ "name" $name "annotations" $annotations) | nindent 2 }}
{{- if .Values.serviceAccount.perRole }}
{{- range $component := include "varve.components" . | splitList " " }}
{{- /* Gateways do not use the archive, so they do not get its cloud identity. */}}
{{- $all := list (eq $component "gateway" | ternary dict $annotations) (index $.Values $component).serviceAccountAnnotations }}
{{- $account := dict "root" $ "component" $component "name" (printf "%s-%s" $name $component) }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "varve.metadata" (set $account "annotations" (include "varve.overlay" $all | fromJson)) | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
{{- $isClusterWide := .Values.discovery.clusterWide }}
{{ include "varve.grant" (dict "root" $ "name" (ternary $globalName $name $isClusterWide) "clusterWide" $isClusterWide
  "rules" (include "varve.discoveryRules" .) "roles" (list "gateway" "querier" "ruler")) }}
{{- if include "varve.readsZone" . }}
{{ include "varve.grant" (dict "root" $ "name" (print $globalName "-zone") "clusterWide" true
  "rules" `- {apiGroups: [""], resources: [nodes], verbs: [get]}` "roles" (list "ingester")) }}
{{- end }}
{{- if (.Values.kubernetesResources).enabled }}
{{- range $namespace, $names := .Values.kubernetesResources.secrets }}
{{- $rule := dict "apiGroups" (list "") "resources" (list "secrets" "configmaps") "verbs" (list "get") }}
{{- if not (has "*" $names) }}{{ $_ := set $rule "resourceNames" $names }}{{ end }}
{{- $isAll := eq $namespace "*" }}
{{ include "varve.grant" (dict "root" $ "name" (print $globalName "-secrets") "clusterWide" $isAll
  "namespace" (ternary "" $namespace $isAll) "rules" (list $rule | toYaml) "roles" (list "gateway")) }}
{{- end }}
{{- end }}
