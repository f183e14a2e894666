{{/* prometheus.yml, unless the values have one. */}}
{{- define "varve.prometheusYml" -}}
global:
  scrape_interval: 15s
rule_files: [/usr/share/varve/rules/*.yml]
scrape_configs:
  - job_name: varve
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
