{{/* prometheus.yml: the given or the default text, followed by the sections that other values add. */}}
{{- define "varve.prometheusYml" -}}
{{- $own := .Values.prometheusYml }}
{{- $text := kindIs "string" $own | ternary $own (include "varve.defaultPrometheusYml" .) }}
{{- range $key, $section := include "varve.sections" . | fromYaml }}
{{- $given := fromYaml $text }}
{{- if not (hasKey $given $key) }}
{{- $text = printf "%s\n%s\n" (trimSuffix "\n" $text) (dict $key $section | toYaml) }}
{{- if not (hasKey (fromYaml $text) $key) }}
{{- fail (printf "cannot append %s to prometheusYml; write it as one YAML document in block style" $key) }}
{{- end }}
{{- else if and (eq $key "scrape_config_files") (not (toJson $given.scrape_config_files | contains "kubelet.yml")) }}
{{- fail "add kubelet.yml to scrape_config_files in prometheusYml, or set kubelet.enabled=false" }}
{{- end }}
{{- end }}
{{- $text }}
{{- end }}

{{- define "varve.sections" -}}
{{- if include "varve.scrapesKubelet" . }}
scrape_config_files: [kubelet.yml]
{{- end }}
{{- if (.Values.kubernetesResources).enabled }}
{{- $own := list .Release.Namespace }}
{{- $section := dict "trusted_namespaces" $own }}
{{- if not .Values.discovery.clusterWide }}{{ $_ := set $section "namespaces" $own }}{{ end }}
{{- range $key, $value := omit .Values.kubernetesResources "enabled" "secrets" }}
{{- if or $value (and (eq $key "trustedNamespaces") (kindIs "slice" $value)) }}{{ $_ := set $section (snakecase $key) $value }}{{ end }}
{{- end }}
{{- /* The job `varve` already scrapes the pods of the chart's own ServiceMonitor. */}}
{{- if (.Values.serviceMonitor).enabled }}
{{- $_ := set $section "selector" (list $section.selector "app.kubernetes.io/component!=varve-metrics" | compact | join ",") }}
{{- end }}
kubernetes_resources: {{- toYaml $section | nindent 2 }}
{{- end }}
{{- end }}

{{/* The labels `job`, `instance`, `node` and `metrics_path` are those that kube-prometheus' rules and dashboards select. */}}
{{- define "varve.kubeletYml" -}}
scrape_configs:
  {{- range $path := list "" "/cadvisor" "/probes" }}
  - job_name: kubelet{{ $path }}
    scheme: https
    metrics_path: /metrics{{ $path }}
    scrape_interval: 30s
    honor_labels: true
    honor_timestamps: {{ ne $path "/cadvisor" }}
    authorization: {credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token}
    {{- if dig "insecureSkipVerify" true ($.Values.kubelet | default dict) }}
    tls_config: {insecure_skip_verify: true}
    {{- else }}
    tls_config: {ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt}
    {{- end }}
    kubernetes_sd_configs: [{role: node}]
    relabel_configs:
      - {replacement: kubelet, target_label: job}
      - {source_labels: [__address__], target_label: instance}
      - {source_labels: [__meta_kubernetes_node_name], target_label: node}
      - {source_labels: [__metrics_path__], target_label: metrics_path}
  {{- end }}
{{ end }}

{{- define "varve.defaultPrometheusYml" -}}
{{- /* Monitors and rules that were written for the operator assume its intervals. */}}
{{- $readsResources := (.Values.kubernetesResources).enabled -}}
global:
  {{- if $readsResources }}
  scrape_interval: 30s
  evaluation_interval: 30s
  {{- else }}
  scrape_interval: 15s
  {{- end }}
rule_files: [/usr/share/varve/rules/*.yml]
scrape_configs:
  - job_name: varve
    {{- if $readsResources }}
    scrape_interval: 15s
    {{- end }}
    scheme: {{ lower .Values.web.scheme }}
    metrics_path: {{ include "varve.prefix" . }}/metrics
    {{- with include "varve.client" . }}{{ nindent 4 . }}{{ end }}
    kubernetes_sd_configs: [{role: pod, namespaces: {own_namespace: true}}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], regex: varve, action: keep}
      - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance], regex: {{ regexQuoteMeta .Release.Name | squote }}, action: keep}
      - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: api, action: keep}
      - {source_labels: [__meta_kubernetes_pod_phase], regex: Succeeded|Failed, action: drop}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
  # Pods with the annotation prometheus.io/scrape: "true".
  - job_name: pods
    {{- if $readsResources }}
    scrape_interval: 15s
    {{- end }}
    kubernetes_sd_configs: [{role: pod{{ if not .Values.discovery.clusterWide }}, namespaces: {own_namespace: true}{{ end }}}]
    relabel_configs:
      - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape], regex: "true", action: keep}
      - {source_labels: [__meta_kubernetes_pod_phase], regex: Succeeded|Failed, action: drop}
      - {source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_path], regex: (.+), target_label: __metrics_path__}
      - source_labels: [__meta_kubernetes_pod_ip, __meta_kubernetes_pod_annotation_prometheus_io_port]
        regex: ([^:]+);(\d+)
        replacement: $1:$2
        target_label: __address__
      - source_labels: [__meta_kubernetes_pod_ip, __meta_kubernetes_pod_annotation_prometheus_io_port]
        regex: (.*:.*);(\d+)
        replacement: "[$1]:$2"
        target_label: __address__
      - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
      - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
{{ end }}
