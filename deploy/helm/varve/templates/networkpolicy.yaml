{{- /*
Who may reach which port, as docs/reference/ports.md says. Nothing is said about whom the pods may reach: that follows from
targets, receivers and storages in their configuration.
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
    # Gateways scrape all pods of the cluster{{ if eq $component "ingester" }}, and all of them talk to ingesters{{ end }}.
    - from:
        - podSelector:
            matchLabels: {{- include "varve.selector" $all | nindent 14 }}
      ports:
        - {port: api}
        {{- if has $component (list "ingester" "querier") }}
        - {port: nodes}
        {{- end }}
    {{- /* A rule with an empty `from` would admit all sources. */}}
    {{- if and $.Values.networkPolicy.clients (has $component (list "gateway" "querier" "ruler")) }}
    - from: {{- toYaml $.Values.networkPolicy.clients | nindent 8 }}
      ports:
        - {port: api}
        {{- if and (eq $component "gateway") $.Values.otlpGrpc }}
        - {port: otlp-grpc}
        {{- end }}
    {{- end }}
{{- end }}
{{- end }}
