rule_files: [rules.yml]
tests:
- name: first
  interval: 1m
  external_labels: {cluster: eu}
  external_url: http://x
  input_series:
  - {series: 'up{job="a", instance="1"}', values: 0x20}
  - {series: 'up{job="a", instance="2"}', values: 0x20}
  - {series: h, values: 1.5 _x3 stale 3}
  alert_rule_test:
  - eval_time: 10m
    alertname: InstanceDown
    exp_alerts:
    - exp_labels: {severity: page, job: a, instance: 1}
      exp_annotations: {summary: Instance 1 down}
  - eval_time: 4m30s
    alertname: InstanceDown
    exp_alerts:
    - exp_labels: {severity: page}
  - {eval_time: 2m, alertname: Always}
  promql_expr_test:
  - expr: job:up:sum + 61
    eval_time: 1m30s
    exp_samples:
    - {value: 61.5}
    - {labels: 'b{c="d"}', value: 1e-7}
  - {expr: sum(, eval_time: 1m}
  - {expr: h, eval_time: 4m, exp_samples: [{labels: h, value: 1}]}
  - {expr: 'up[1m]', eval_time: 1m}
  - {expr: up, eval_time: 1m, exp_samples: [{labels: 'x{', value: 1}]}
