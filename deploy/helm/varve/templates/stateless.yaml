{{- /* Components that keep nothing. They find the ingesters, and queriers find each other through these. */}}
{{- range $component := list "gateway" "querier" "ruler" "compactor" }}
{{- if or (ne $component "compactor") $.Values.archive.url }}
{{- $part := dict "root" $ "component" $component }}
{{- $name := printf "%s-%s" (include "varve.name" $) $component }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  replicas: {{ (index $.Values $component).replicas }}
  # New pods wait for the upgrade of the ingesters. All old pods serve until then.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0}
  progressDeadlineSeconds: {{ mul 600 (add1 $.Values.ingester.replicas) }}
  selector:
    matchLabels: {{- include "varve.selector" $part | nindent 6 }}
  template: {{- include "varve.pod" $part | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "varve.selector" $part | nindent 6 }}
{{- if has $component (list "gateway" "querier" "ruler") }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  selector: {{- include "varve.selector" $part | nindent 4 }}
  {{- if eq $component "gateway" }}
  sessionAffinity: {{ $.Values.gateway.sessionAffinity | default "None" }}
  {{- end }}
  ports:
    - {name: api, port: 9009, targetPort: api}
    {{- if and (eq $component "gateway") $.Values.otlpGrpc }}
    - {name: otlp-grpc, port: 4317, targetPort: otlp-grpc}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
