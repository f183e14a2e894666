{{- /* For another Prometheus. One Service has each pod once, including compactors and pods that are not ready. */}}
{{- if (.Values.serviceMonitor).enabled }}
{{- $name := include "varve.name" . }}
{{- $part := dict "root" $ "component" "varve-metrics" "name" (print $name "-metrics") }}
{{- $endpoint := dict "port" "api" "scheme" (lower .Values.web.scheme) "path" (print (include "varve.prefix" .) "/metrics")
  "relabelings" (list (dict "action" "replace" "targetLabel" "job" "replacement" "varve")) }}
{{- with .Values.web.secret }}
{{- $_ := set $endpoint "authorization" (dict "credentials" (dict "name" . "key" "token")) }}
{{- if eq $.Values.web.scheme "HTTPS" }}
{{- $serverName := (include "varve.client" $ | fromYaml).tls_config.server_name | default "" }}
{{- $_ := set $endpoint "tlsConfig" (dict "serverName" $serverName "ca" (dict "secret" (dict "name" . "key" "ca.crt"))) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Service
metadata: {{- include "varve.metadata" $part | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "varve.selector" (dict "root" $) | nindent 4 }}
  ports:
    - {name: api, port: 9009, targetPort: api}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{- merge (include "varve.labels" $part | fromYaml) (.Values.serviceMonitor.labels | default dict) | include "varve.strings" | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "varve.selector" $part | nindent 6 }}
  endpoints:
    - {{ include "varve.overlay" (list $endpoint .Values.serviceMonitor.endpoint) }}
{{- end }}
