{{- $part := dict "root" $ }}
{{- $name := include "varve.name" . }}
{{- $scope := ternary "Cluster" "" .Values.discovery.clusterWide }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- include "varve.strings" . | nindent 4 }}
  {{- end }}
---
# Read-only access for kubernetes_sd_configs, without Secrets.
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $scope }}Role
metadata:
  name: {{ $name }}{{ if $scope }}-{{ .Release.Namespace }}{{ end }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [pods, services, endpoints{{ if $scope }}, nodes, nodes/metrics, namespaces{{ end }}]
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
  {{- if $scope }}
  - nonResourceURLs: [/metrics, /metrics/cadvisor]
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $scope }}RoleBinding
metadata:
  name: {{ $name }}{{ if $scope }}-{{ .Release.Namespace }}{{ end }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ $scope }}Role
  name: {{ $name }}{{ if $scope }}-{{ .Release.Namespace }}{{ end }}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ toYaml .Release.Namespace }}}
