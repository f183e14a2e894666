{{- /*
Incoming connections, as in docs/reference/ports.md. Outgoing ones are not restricted, because they depend on the configured
targets, receivers and buckets.
*/}}
{{- if .Values.networkPolicy.enabled }}
{{- $name := include "varve.name" . }}
{{- $all := dict "root" $ }}
{{- range $component := list "ingester" "gateway" "querier" "ruler" "compactor" }}
{{- $part := dict "root" $ "component" $component }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-{{ $component }}
  labels: {{- include "varve.labels" $part | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "varve.selector" $part | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Gateways scrape all pods of the release{{ if eq $component "ingester" }}, and all pods and jobs call ingesters{{ end }}.
    - from:
        - podSelector:
            matchLabels: {{- include "varve.selector" $all | nindent 14 }}
      ports:
        - {port: api}
        {{- if has $component (list "ingester" "querier") }}
        - {port: nodes}
        {{- end }}
    {{- /* A rule with an empty `from` would admit all sources. */}}
    {{- if and $.Values.networkPolicy.clients (or $.Values.trial (has $component (list "gateway" "querier" "ruler"))) }}
    - from: {{- toYaml $.Values.networkPolicy.clients | nindent 8 }}
      ports:
        - {port: api}
        {{- if and (or $.Values.trial (eq $component "gateway")) $.Values.otlpGrpc }}
        - {port: otlp-grpc}
        {{- end }}
        {{- if and (or $.Values.trial (eq $component "querier")) $.Values.thanosGrpc }}
        - {port: thanos-grpc}
        {{- end }}
    {{- end }}
    {{- if ($.Values.serviceMonitor).enabled }}
    {{- $prometheus := fromYamlArray "[{podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}}]" }}
    - from: {{- $.Values.networkPolicy.scrapers | default $prometheus | toYaml | nindent 8 }}
      ports:
        - {port: api}
    {{- end }}
{{- end }}
{{- end }}
