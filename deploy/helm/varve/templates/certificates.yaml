{{- /* Certificates as `varve cluster certificates --target` makes them, each for one role. */}}
{{- if and .Values.certificates.enabled .Values.certificates.issuer }}
{{- $cluster := include "varve.cluster" . }}
{{- range $component := list "ingester" "gateway" "querier" "ruler" "compactor" }}
{{- $name := printf "%s-%s" (include "varve.name" $) $component }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  labels: {{- include "varve.labels" (dict "root" $ "component" $component) | nindent 4 }}
spec:
  secretName: {{ $name }}
  issuerRef: {{- toYaml $.Values.certificates.issuer | nindent 4 }}
  commonName: {{ $name }}
  uris: ["spiffe://{{ $cluster }}/role/{{ $component }}"]
  {{- if eq $component "ingester" }}
  dnsNames: [{{ $cluster }}]
  {{- else if eq $component "querier" }}
  dnsNames: [querier.{{ $cluster }}]
  {{- end }}
  usages: [client auth, server auth]
  duration: 8760h
  renewBefore: 2920h
{{- end }}
{{- end }}
