{{- /* The components without persistent data. In a trial, they have only Services, which select the ingesters. */}}
{{- range $component := list "gateway" "querier" "ruler" "compactor" }}
{{- $part := dict "root" $ "component" $component }}
{{- $name := printf "%s-%s" (include "varve.name" $) $component }}
{{- $own := index $.Values $component }}
{{- if include "varve.components" $ | splitList " " | has $component }}
{{- $autoscaling := $own.autoscaling | default dict }}
{{- $replicas := $own.replicas }}
{{- if or $autoscaling.enabled (not $replicas) }}
{{- /*
The autoscaler sets the number. But removing the field resets it to 1, unless it is applied on the server and has another manager.
So it is repeated from the cluster until then.
*/}}
{{- $live := lookup "apps/v1" "Deployment" $.Release.Namespace $name }}
{{- $replicas = ($live.spec).replicas }}
{{- range ($live.metadata).managedFields }}
{{- $fields := dig "fieldsV1" "f:spec" dict . }}
{{- if and (eq .operation "Apply") (hasKey $fields "f:selector") (not (hasKey $fields "f:replicas")) }}{{ $replicas = 0 }}{{ end }}
{{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  {{- with $replicas }}
  replicas: {{ . }}
  {{- end }}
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
{{- if $autoscaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $name }}}
  minReplicas: {{ $autoscaling.minReplicas | default 2 }}
  maxReplicas: {{ $autoscaling.maxReplicas | default 10 }}
  metrics:
    # Unlike the pod's usage, this does not need requests for extra containers.
    - type: ContainerResource
      containerResource:
        name: cpu
        container: varve
        target: {type: Utilization, averageUtilization: {{ $autoscaling.targetCPUUtilizationPercentage | default 70 }}}
{{- end }}
{{- end }}
{{- if ne $component "compactor" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  selector: {{- include "varve.selector" (dict "root" $ "component" (include "varve.host" $part)) | nindent 4 }}
  {{- if eq $component "gateway" }}
  sessionAffinity: {{ $.Values.gateway.sessionAffinity | default "None" }}
  {{- end }}
  ports:
    - {name: api, port: 9009, targetPort: api}
    {{- if and (eq $component "gateway") $.Values.otlpGrpc }}
    - {name: otlp-grpc, port: 4317, targetPort: otlp-grpc}
    {{- end }}
    {{- if and (eq $component "querier") $.Values.thanosGrpc }}
    - {name: thanos-grpc, port: 10901, targetPort: thanos-grpc}
    {{- end }}
{{- end }}
{{- end }}
