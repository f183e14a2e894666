# varve test rules deploy/rules/tests/*.yml

rule_files: [../windows.yml]
evaluation_interval: 5m
group_eval_order: [windows-5m, windows-1h, windows-1d]

tests:
  - name: each window has its own past
    interval: 1m
    input_series:
      # Down for most of the last hour, but not in its last ten minutes.
      - { series: 'up{job="shop", instance="a"}', values: 1x1440 0x48 1x20 }
      - { series: 'process_cpu_seconds_total{job="shop", instance="a"}', values: 0+30x1500 }
      - { series: 'process_resident_memory_bytes{job="shop", instance="a"}', values: 3e9x720 1e9x780 }
      - { series: 'varve_http_requests_total{job="varve", handler="/a", code="200"}', values: 0+60x1500 }
      - { series: 'varve_http_request_duration_seconds_bucket{handler="/a", le="0.1"}', values: 0+60x1500 }
      - { series: 'varve_http_request_duration_seconds_bucket{handler="/a", le="+Inf"}', values: 0+60x1500 }
      - { series: 'varve_gateway_samples_total{job="varve"}', values: 0+600x1500 }
    promql_expr_test:
      # Each has the same value in all three windows.
      - { eval_time: 25h, expr: 'count({__name__=~"job:cpu_cores:.+"} > 0.49 < 0.51)', exp_samples: [{ value: 3 }] }
      - { eval_time: 25h, expr: 'count({__name__=~"handler_code:http_requests:.+"} > 0.99 < 1.01)', exp_samples: [{ value: 3 }] }
      - { eval_time: 25h, expr: 'count({__name__=~"handler:http_request_seconds:.+"} > 0.098 < 0.1)', exp_samples: [{ value: 3 }] }
      - { eval_time: 25h, expr: 'count({__name__=~"job:samples_received:.+"} > 9.9 < 10.1)', exp_samples: [{ value: 3 }] }
      - eval_time: 25h
        expr: '{__name__=~"job:memory_bytes:.+"}'
        exp_samples:
          - { labels: 'job:memory_bytes:max5m{job="shop"}', value: 1e9 }
          - { labels: 'job:memory_bytes:max1h{job="shop"}', value: 1e9 }
          - { labels: 'job:memory_bytes:max1d{job="shop"}', value: 3e9 }
      - eval_time: 25h
        expr: round(job:up:avg5m, 0.05)
        exp_samples:
          - { labels: '{job="shop"}', value: 1 }
      - eval_time: 25h
        expr: round(job:up:avg1h, 0.05)
        exp_samples:
          - { labels: '{job="shop"}', value: 0.2 }
      - eval_time: 25h
        expr: round(job:up:avg1d, 0.05)
        exp_samples:
          - { labels: '{job="shop"}', value: 0.95 }
