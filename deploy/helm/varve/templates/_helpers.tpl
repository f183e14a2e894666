{{/* The name that all objects begin with: the release's. */}}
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
{{- range $at := until (min 3 (int .Values.ingester.replicas) | int) }}
{{- $peers = append $peers (printf "%s-%d.%s:%s" $name $at $name (include "varve.clusterPort" $)) }}
{{- end }}
{{- join "," $peers }}
{{- end }}

{{/* The cluster as its certificates call it. */}}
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
