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
  uris: ["spiffe://{{ $cluster }}/role/{{ $.Values.trial | default false | ternary "all" $component }}"]
  {{- if eq $component "ingester" }}
  dnsNames: [{{ $cluster }}]
  {{- else if eq $component "querier" }}
  dnsNames: [querier.{{ $cluster }}]
  {{- end }}
  usages: [client auth, server auth]
  duration: 8760h
  renewBefore: 2920h
{{- end }}
{{- else if and .Values.certificates.enabled (dig "generate" true .Values.certificates) }}
{{- /* A job creates the Secrets, so that no manifest has a key and each rendering is the same. */}}
{{- $name := include "varve.name" . }}
{{- $secrets := list (print $name "-authority") }}
{{- $args := list "kubernetes" "certificates" (print "--authority-secret=" (first $secrets)) }}
{{- $isMissing := false }}
{{- range include "varve.components" . | splitList " " }}
{{- $secret := printf "%s-%s" $name . }}
{{- $secrets = append $secrets $secret }}
{{- $args = append $args (printf "--secret=%s=%s" $secret (eq . "ingester" | ternary "all" .)) }}
{{- $isMissing = or $isMissing (empty (lookup "v1" "Secret" $.Release.Namespace $secret)) }}
{{- end }}
{{- if $isMissing }}
{{- $rules := printf `
- {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: %s}
- {apiGroups: [""], resources: [secrets], verbs: [create]}` (toJson $secrets) }}
{{- include "varve.job" (dict "root" $ "component" "certificates" "hook" "pre-install,pre-upgrade" "timeout" 600 "args" $args "rules" $rules) }}
{{- end }}
{{- end }}
