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

{{/* The bundled rule files, by name. */}}
{{- define "varve.ruleFiles" -}}
{{- $files := (.Files.Glob "files/rules/*.yml").AsConfig | println | fromYaml }}
{{- if include "varve.isFalse" (.Values.generalRules).enabled }}
{{- /* The file stays, because a prometheusYml may name it. */}}
{{- $_ := set $files "targets.yml" "groups: []\n" }}
{{- $own := get $files "varve.yml" | fromYaml }}
{{- range $group := $own.groups }}
{{- range $rule := $group.rules }}
{{- if eq (get $rule "alert") "Watchdog" }}{{ $_ := set $group "rules" (without $group.rules $rule) }}{{ end }}
{{- end }}
{{- end }}
{{- $_ := set $files "varve.yml" (toYaml $own) }}
{{- end }}
{{- toYaml $files }}
{{- end }}

{{/* The labels `job`, `instance`, `node` and `metrics_path` are those that kube-prometheus' rules and dashboards select. */}}
{{- define "varve.kubeletYml" -}}
{{- $service := (.Values.kubelet).operatorService -}}
scrape_configs:
  {{- range $path := list "" "/cadvisor" "/probes" }}
  - job_name: kubelet{{ $path }}
    scheme: https
    metrics_path: /metrics{{ $path }}
    {{- if and $service (eq $path "/cadvisor") }}
    scrape_interval: 10s
    honor_labels: true
    track_timestamps_staleness: true
    {{- else }}
    scrape_interval: 30s
    honor_labels: true
    honor_timestamps: {{ ne $path "/cadvisor" }}
    {{- end }}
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
    {{- with $service }}
      - {replacement: {{ dir . | quote }}, target_label: namespace}
      - {replacement: {{ base . | quote }}, target_label: service}
      - {replacement: https-metrics, target_label: endpoint}
    {{- with include "varve.kubeletDrops" $path }}
    metric_relabel_configs: {{- trim . | nindent 6 }}
    {{- end }}
    {{- end }}
  {{- end }}
{{ end }}

{{/* Drops the series that kube-prometheus-stack 88 does not store by default. Takes the path below /metrics. */}}
{{- define "varve.kubeletDrops" -}}
{{- if eq . "" }}
- {source_labels: [le, __name__], regex: '(0\.25|2\.5|(15|25|120|600)(\.0)?);(csi_operations|storage_operation_duration)_seconds_bucket', action: drop}
{{- else if eq . "/cadvisor" }}
# Control groups outside pods include the parents of the pods' groups, so sums would count containers several times.
- {source_labels: [pod, id], regex: ';.+', action: drop}
- {source_labels: [__name__], regex: 'container_cpu_((cfs_throttled|system|user)_seconds_total|load_average_10s)', action: drop}
- {source_labels: [__name__], regex: 'container_fs_(io_current|(io_time(_weighted)?_seconds|(reads|writes)_merged|sector_(reads|writes))_total)', action: drop}
- {source_labels: [__name__], regex: 'container_(file_descriptors|memory_mapped_file|memory_swap|spec.*|tasks_state|threads_max)', action: drop}
- {source_labels: [scope, __name__], regex: 'hierarchy;container_memory_failures_total', action: drop}
- {source_labels: [interface, __name__], regex: '(cali|cilium|cni|lxc|nodelocaldns|tunl).*;container_network_.*', action: drop}
{{- end }}
{{- end }}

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
      # A replaced ingester has another address, but continues its series.
      - {source_labels: [__meta_kubernetes_pod_name], target_label: instance}
  {{- if not (include "varve.isFalse" (.Values.annotatedPods).enabled) }}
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
  {{- end }}
{{ end }}
