{{- $part := dict "root" $ }}
{{- $name := include "varve.name" . }}
{{- if not .Values.configSecret }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
data:
  prometheus.yml: {{- include "varve.prometheusYml" . | toYaml | nindent 4 }}
  {{- if include "varve.scrapesKubelet" . }}
  kubelet.yml: {{- include "varve.kubeletYml" . | toYaml | nindent 4 }}
  {{- end }}
  alertmanager.yml: {{- .Values.alertmanagerYml | toYaml | nindent 4 }}
---
{{- end }}
{{- with include "varve.client" . }}
# For `varve` commands in the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-client
  labels: {{- include "varve.labels" $part | nindent 4 }}
data:
  client.yml: | {{- nindent 4 . }}
---
{{- end }}
# Alerts about Varve itself.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-rules
  labels: {{- include "varve.labels" $part | nindent 4 }}
  {{- /* Helm prints no notes for `helm template` or a dependency. This object exists with any values. */}}
  {{- with include "varve.warnings" . }}
  annotations:
    varve/warnings: | {{- trim . | nindent 6 }}
  {{- end }}
data: {{- include "varve.ruleFiles" . | nindent 2 }}
{{- if .Values.dashboards.enabled }}
{{- range $path, $text := .Files.Glob "files/grafana/dashboards/*/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-{{ base $path | trimSuffix ".json" | lower }}
  labels:
    {{- include "varve.labels" $part | nindent 4 }}
    grafana_dashboard: "1"
  annotations:
    grafana_folder: {{ dir $path | base }}
data:
  {{ base $path }}: {{ toString $text | quote }}
{{- end }}
{{- end }}
