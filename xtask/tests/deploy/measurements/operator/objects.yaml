# What the comparison adds to kube-prometheus: the Services that a distribution installs, and the kinds that it does not use.
- {kind: Service, metadata: {namespace: kube-system, name: kube-dns, labels: {k8s-app: kube-dns}},
   spec: {selector: {k8s-app: kube-dns}, ports: [{name: metrics, port: 9153}]}}
- {kind: Service, metadata: {namespace: kube-system, name: scheduler, labels: {app.kubernetes.io/name: kube-scheduler}},
   spec: {selector: {component: scheduler}, ports: [{name: https-metrics, port: 10259}]}}
- {kind: Service, metadata: {namespace: kube-system, name: controllers, labels: {app.kubernetes.io/name: kube-controller-manager}},
   spec: {selector: {component: controllers}, ports: [{name: https-metrics, port: 10257}]}}
- {kind: Service, metadata: {namespace: default, name: shop, labels: {example.com/team: retail, tier: web}},
   spec: {selector: {app: shop}, ports: [{name: metrics, port: 9100}, {name: admin, port: 9101}]}}
- kind: Ingress
  metadata: {namespace: default, name: shop, labels: {app: shop}}
  spec:
    tls: [{hosts: [shop.example]}]
    rules:
      - host: shop.example
        http: {paths: [{path: /cart, pathType: Prefix, backend: {service: {name: shop, port: {number: 9100}}}}]}
      - host: plain.example
- kind: ServiceMonitor
  metadata: {namespace: default, name: shop}
  spec:
    jobLabel: example.com/team
    targetLabels: [tier]
    podTargetLabels: [app]
    selector: {matchExpressions: [{key: tier, operator: In, values: [web, api]}, {key: canary, operator: DoesNotExist}]}
    endpoints: [{targetPort: 9101}, {targetPort: metrics, filterRunning: false}, {path: /all}]
- kind: PodMonitor
  metadata: {namespace: default, name: shop}
  spec:
    jobLabel: example.com/team
    podTargetLabels: [tier, example.com/team]
    sampleLimit: 1000
    targetLimit: 20
    labelLimit: 30
    selector: {matchLabels: {app: shop}, matchExpressions: [{key: tier, operator: NotIn, values: [db]}]}
    podMetricsEndpoints:
      - port: metrics
        path: /federate
        scheme: https
        params: {"match[]": [up, '{job="a b"}']}
        interval: 1m30s
        scrapeTimeout: 20s
        honorLabels: true
        honorTimestamps: false
        followRedirects: false
        relabelings:
          - {sourceLabels: [__meta_kubernetes_pod_node_name, pod], separator: /, targetLabel: place}
          - {action: LabelMap, regex: __meta_kubernetes_pod_label_(app)}
          - {action: hashmod, sourceLabels: [pod], modulus: 4, targetLabel: shard}
          - {targetLabel: container, replacement: ""}
        metricRelabelings: [{action: Drop, sourceLabels: [__name__], regex: go_.*}, {action: labeldrop, regex: id}]
      - {portNumber: 9101, interval: 5s}
- kind: PodMonitor
  metadata: {namespace: monitoring, name: everywhere}
  spec:
    namespaceSelector: {any: true}
    selector: {matchExpressions: [{key: component, operator: Exists}]}
    podMetricsEndpoints: [{targetPort: 10259}, {}]
- kind: Probe
  metadata: {namespace: default, name: static}
  spec:
    jobName: sites
    module: http_2xx
    interval: 45s
    scrapeTimeout: 7s
    prober: {url: "127.0.0.1:9115", scheme: https, path: /check}
    metricRelabelings: [{action: keep, sourceLabels: [__name__], regex: probe_.*}]
    targets:
      staticConfig:
        static: ["https://a.example/?q=1", b.example]
        labels: {tier: web}
        relabelingConfigs: [{sourceLabels: [instance], targetLabel: site}]
- kind: Probe
  metadata: {namespace: monitoring, name: ingress}
  spec:
    prober: {url: "127.0.0.1:9115"}
    targets:
      ingress:
        selector: {matchLabels: {app: shop}}
        namespaceSelector: {matchNames: [default]}
        relabelingConfigs: [{sourceLabels: [__tmp_ingress_address], targetLabel: host}]
- kind: PrometheusRule
  metadata: {namespace: default, name: shop}
  spec:
    groups:
      - name: shop
        interval: 2m
        limit: 10
        rules:
          - {record: "shop:one", expr: 1, labels: {tier: web}}
          - {alert: ShopDown, expr: 'up{job="retail"} == 0', for: 90s, annotations: {summary: "{{ $labels.pod }} is down"}}
