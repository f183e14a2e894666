{{- if .Values.ingress.enabled }}
{{- $name := include "varve.name" . }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" (dict "root" $) | nindent 4 }}
  {{- with .Values.ingress.annotations }}
  annotations: {{- include "varve.strings" . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . }}
  {{- end }}
  {{- with .Values.ingress.tlsSecret }}
  tls:
    - {hosts: [{{ quote $.Values.ingress.host }}], secretName: {{ quote . }}}
  {{- end }}
  rules:
    - host: {{ quote .Values.ingress.host }}
      http:
        paths:
          {{- /* Every route is served under both prefixes. */}}
          {{- range $prefix := list (include "varve.prefix" .) "/prometheus" | uniq }}
          {{- /* Senders that come from Mimir, Thanos or VictoriaMetrics keep their path. Only gateways know of HA pairs. */}}
          {{- range list "/api/v1/write" "/api/v1/push" "/api/v1/receive" "/prom/remote/write" "/api/v1/status/ha" "/v1/metrics" "/otlp/v1/metrics" "/api/v1/otlp/v1/metrics" }}
          - path: {{ $prefix }}{{ . }}
            pathType: Exact
            backend: {service: {name: {{ $name }}-gateway, port: {name: api}}}
          {{- end }}
          {{- range list "/write" "/api/v2/write" "/api/v2/buckets" "/api/v2/orgs" "/ping" "/health" "/ready" "/influx" "/api/v1/push/influx" "/api/v1/import/prometheus" }}
          - path: {{ $prefix }}{{ . }}
            pathType: Prefix
            backend: {service: {name: {{ $name }}-gateway, port: {name: api}}}
          {{- end }}
          {{- /* Only a ruler's buildinfo enables Grafana's rule editor. */}}
          {{- range list "/api/v2" "/config/v1/rules" "/alerting" "/alertmanager" "/api/v1/status/buildinfo" }}
          - path: {{ $prefix }}{{ . }}
            pathType: Prefix
            backend: {service: {name: {{ $name }}-ruler, port: {name: api}}}
          {{- end }}
          {{- end }}
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ $name }}-querier, port: {name: api}}}
{{- end }}
