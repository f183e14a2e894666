{{/*
`helm upgrade --reuse-values` does not add the defaults of newer values, so the templates repeat them with `dig` or `default`.
A template that answers a question renders "true" or nothing.
*/}}

{{/* The prefix of all object names. */}}
{{- define "varve.name" -}}
{{- if contains "varve" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-varve{{ end }}
{{- end }}

{{/* What stays the same for as long as a pod belongs to its component. Takes (dict "root" $ "component" "gateway"). */}}
{{- define "varve.selector" -}}
app.kubernetes.io/name: varve
app.kubernetes.io/instance: {{ .root.Release.Name | toYaml }}
{{- with .component }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{- define "varve.labels" -}}
{{ include "varve.selector" . }}
app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .root.Release.Service }}
{{- end }}

{{/*
The ingesters that create the cluster, and that all others ask first. They stay the first three however many there are: with
another list, Kubernetes would restart all pods whenever one is added.
*/}}
{{- define "varve.peers" -}}
{{- $name := printf "%s-ingester" (include "varve.name" .) }}
{{- $peers := list }}
{{- range $at := until (min 3 (.Values.ingester.replicas | default 3) | int) }}
{{- $peers = append $peers (printf "%s-%d.%s:%s" $name $at $name (include "varve.clusterPort" $)) }}
{{- end }}
{{- join "," $peers }}
{{- end }}

{{/* The components that have pods, separated by spaces. */}}
{{- define "varve.components" -}}
ingester{{ if not .Values.trial }} gateway querier ruler{{ if .Values.archive.url }} compactor{{ end }}{{ end }}
{{- end }}

{{/* The component whose pods have a role. Takes (dict "root" $ "component" "gateway"). */}}
{{- define "varve.host" -}}
{{ .root.Values.trial | default false | ternary "ingester" .component }}
{{- end }}

{{/* Whether a value is false, as opposed to true or absent. */}}
{{- define "varve.isFalse" -}}
{{ if eq (toJson .) "false" }}true{{ end }}
{{- end }}

{{/* The service account of backups, and of all components unless each has its own. */}}
{{- define "varve.sharedAccount" -}}
{{ .Values.serviceAccount.existingName | default (include "varve.name" .) }}
{{- end }}

{{/* The service account of a role. Takes (dict "root" $ "component" "gateway"). */}}
{{- define "varve.account" -}}
{{ include "varve.sharedAccount" .root }}{{ if .root.Values.serviceAccount.perRole }}-{{ include "varve.host" . }}{{ end }}
{{- end }}

{{/* Whether the job `roll` replaces the ingesters. Fewer than three have no quorum without one of them. */}}
{{- define "varve.rolls" -}}
{{ if and (dig "quorumGuard" true .Values.ingester) (ge (int .Values.ingester.replicas) 3) }}true{{ end }}
{{- end }}

{{/* Whether ingesters read their Node. That needs a ClusterRole, which an installer of one namespace cannot create. */}}
{{- define "varve.readsZone" -}}
{{- $wanted := .Values.ingester.zoneFromNode }}
{{- $isGiven := hasKey (include "varve.ownEnv" . | fromJson) "VARVE_CLUSTER_ZONE" }}
{{- if and (kindIs "bool" $wanted | ternary $wanted .Values.discovery.clusterWide) (not $isGiven) }}true{{ end }}
{{- end }}

{{- define "varve.scrapesKubelet" -}}
{{- $wanted := (.Values.kubelet).enabled }}
{{- if kindIs "bool" $wanted | ternary $wanted (and .Values.trial .Values.discovery.clusterWide) }}true{{ end }}
{{- end }}

{{/* An ingester's `resources` and `storage`, as JSON. A trial replaces those that still have the defaults of values.yaml. */}}
{{- define "varve.ingesterSize" -}}
{{- $size := pick .Values.ingester "resources" "storage" }}
{{- $default := fromYaml "{storage: 100Gi, resources: {requests: {cpu: '1', memory: 4Gi}, limits: {memory: 4Gi}}}" }}
{{- range $key, $small := fromYaml "{storage: 10Gi, resources: {requests: {cpu: 100m, memory: 512Mi}, limits: {memory: 2Gi}}}" }}
{{- if and $.Values.trial (deepEqual (get $size $key) (get $default $key)) }}{{ $_ := set $size $key $small }}{{ end }}
{{- end }}
{{- toJson $size }}
{{- end }}

{{/* Combines a list of maps, as JSON. A later key replaces an earlier one, and a null removes it. */}}
{{- define "varve.overlay" -}}
{{- $result := dict }}
{{- range . }}
{{- range $key, $value := . }}
{{- $_ := set $result $key $value }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $result $key }}{{ end }}
{{- end }}
{{- end }}
{{- toJson $result }}
{{- end }}

{{/* The cluster's name in its certificates. */}}
{{- define "varve.cluster" -}}
{{ include "varve.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{/* A scalar as text. Helm reads all numbers as floats, and would print 5000000 as 5e+06. */}}
{{- define "varve.text" -}}
{{- if kindIs "string" . }}{{ . }}{{ else if not (kindIs "invalid" .) }}{{ toJson . }}{{ end }}
{{- end }}

{{/* Labels or annotations, whose values must be strings. */}}
{{- define "varve.strings" -}}
{{- $strings := dict }}
{{- range $key, $value := . }}
{{- $_ := set $strings $key (include "varve.text" $value) }}
{{- end }}
{{- toYaml $strings }}
{{- end }}

{{/* `env` without its nulls, as JSON, with scalars as text. */}}
{{- define "varve.ownEnv" -}}
{{- $env := dict }}
{{- range $name, $value := .Values.env }}
{{- if not (kindIs "invalid" $value) }}
{{- $_ := set $env $name (kindIs "map" $value | ternary $value (include "varve.text" $value)) }}
{{- end }}
{{- end }}
{{- toJson $env }}
{{- end }}

{{- define "varve.apiPort" -}}
{{ (.Values.env).VARVE_WEB_LISTEN_ADDRESS | toString | regexFind "[0-9]+$" | default "9009" }}
{{- end }}

{{- define "varve.clusterPort" -}}
{{ (.Values.env).VARVE_CLUSTER_LISTEN_ADDRESS | toString | regexFind "[0-9]+$" | default "9095" }}
{{- end }}

{{/* The route prefix, as Varve derives it: empty, or with a leading and no trailing slash. */}}
{{- define "varve.prefix" -}}
{{- $env := include "varve.ownEnv" . | fromJson }}
{{- $url := dig "VARVE_WEB_EXTERNAL_URL" .Values.externalUrl $env | include "varve.text" }}
{{- $path := regexReplaceAll "^https?://[^/]*|[?#].*" $url "" }}
{{- with dig "VARVE_WEB_ROUTE_PREFIX" $path $env | include "varve.text" | trimAll "/" }}/{{ . }}{{ end }}
{{- end }}

{{/* The HTTP client settings with which the pods call their own API: web.client with its defaults. Empty if none are needed. */}}
{{- define "varve.client" -}}
{{- $web := .Values.web }}
{{- $client := $web.client | default dict | deepCopy }}
{{- if $web.secret }}
{{- if not (or $client.authorization $client.basic_auth ($client.tls_config).cert_file) }}
{{- $_ := set $client "authorization" (dict "credentials_file" "/etc/varve/web/token") }}
{{- end }}
{{- if eq $web.scheme "HTTPS" }}
{{- /* Pods are called by their IP addresses, which are in no certificate. */}}
{{- $tls := dict "server_name" (printf "%s-querier.%s" (include "varve.name" .) .Release.Namespace) }}
{{- if not (or ($client.tls_config).insecure_skip_verify ($client.tls_config).ca) }}
{{- $_ := set $tls "ca_file" "/etc/varve/web/ca.crt" }}
{{- end }}
{{- range $key, $value := $client.tls_config }}
{{- if $value }}{{ $_ := set $tls $key $value }}{{ else }}{{ $_ := unset $tls $key }}{{ end }}
{{- end }}
{{- $_ := set $client "tls_config" $tls }}
{{- end }}
{{- end }}
{{- with $client }}{{ toYaml . }}{{ end }}
{{- end }}

{{/* Takes "root" and "name"; optionally "component", "namespace" and "annotations". */}}
{{- define "varve.metadata" -}}
name: {{ .name }}
{{- with .namespace }}
namespace: {{ quote . }}
{{- end }}
labels: {{- include "varve.labels" . | nindent 2 }}
{{- with .annotations }}
annotations: {{- include "varve.strings" . | nindent 2 }}
{{- end }}
{{- end }}

{{/* A role and its binding. Takes the metadata, "rules" as YAML, the "accounts" or the "roles" that get them, and "clusterWide". */}}
{{- define "varve.grant" -}}
{{- $kind := .clusterWide | empty | ternary "Role" "ClusterRole" }}
{{- $accounts := .accounts | default list }}
{{- range .roles }}
{{- $accounts = append $accounts (include "varve.account" (dict "root" $.root "component" .)) }}
{{- end -}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata: {{- include "varve.metadata" . | nindent 2 }}
rules: {{- trim .rules | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata: {{- include "varve.metadata" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ .name }}}
subjects:
  {{- range uniq $accounts }}
  - {kind: ServiceAccount, name: {{ . }}, namespace: {{ toYaml $.root.Release.Namespace }}}
  {{- end }}
{{- end }}
