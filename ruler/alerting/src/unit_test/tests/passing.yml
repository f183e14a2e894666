rule_files: [rules.yml]
evaluation_interval: 1m
group_eval_order: [first, second]
tests:
- name: series
  interval: 1m
  input_series:
  - {series: steps, values: "1+1x2"}
  - {series: ends, values: 0 stale}
  - {series: 'late{a="b"}', values: _x3 7}
  promql_expr_test:
  - {expr: steps, eval_time: 2m, exp_samples: [{labels: steps, value: 3}]}
  - {expr: ends, eval_time: 59s, exp_samples: [{labels: ends, value: 0}]}
  - {expr: ends, eval_time: 1m, exp_samples: []}
  - {expr: late, eval_time: 2m}
  - expr: late or steps
    eval_time: 3m
    exp_samples:
    - {labels: steps, value: 3}
    - {labels: 'late{a="b"}', value: 7}
  - {expr: timestamp(steps), eval_time: 4m, exp_samples: [{value: 120}]}
- name: rules without series
  promql_expr_test:
  - {expr: minutes, eval_time: 30m, exp_samples: [{labels: minutes, value: 31}]}
  - {expr: timestamp(one), eval_time: 2m59s999ms, exp_samples: [{value: 120}]}
- name: alerts
  interval: 1m
  external_labels: {cluster: eu}
  external_url: http://x
  input_series:
  - {series: 'up{job="a", instance="1"}', values: 0x20}
  - {series: 'up{job="a", instance="2"}', values: 1 0x20}
  alert_rule_test:
  - {eval_time: 0, alertname: Always, exp_alerts: [{}]}
  - {eval_time: 4m59s, alertname: InstanceDown}
  - eval_time: 5m30s
    alertname: InstanceDown
    exp_alerts:
    - exp_labels: {severity: page, job: a, instance: 1}
      exp_annotations: {summary: Instance 1 down, description: eu http://x}
  - eval_time: 10m
    alertname: SeveralDown
    exp_alerts:
    - exp_annotations: {instances: "1,2,"}
  promql_expr_test:
  - expr: count by (alertname, alertstate) (ALERTS)
    eval_time: 4m
    exp_samples:
    - {labels: '{alertname="Always", alertstate="firing"}', value: 1}
    - {labels: '{alertname="InstanceDown", alertstate="pending"}', value: 2}
