# Recording rules for common dashboard queries, over windows of 5 minutes, an hour and a day. Longer windows are evaluated
# less often, so that a day of samples is not read every minute.
#
# Queries look back five minutes for a sample, so query the longer windows with last_over_time(job:up:avg1h[10m]) and
# last_over_time(job:up:avg1d[2h]).

groups:
  - name: windows-5m
    interval: 1m
    rules:
      # The fraction of time that a job's targets were up.
      - record: job:up:avg5m
        expr: avg by (job) (avg_over_time(up[5m]))
      # Busy cores.
      - record: job:cpu_cores:rate5m
        expr: sum by (job) (rate(process_cpu_seconds_total[5m]))
      - record: job:memory_bytes:max5m
        expr: sum by (job) (max_over_time(process_resident_memory_bytes[5m]))
      # Varve's request rate and 99th percentile latency.
      - record: handler_code:http_requests:rate5m
        expr: sum by (handler, code) (rate(varve_http_requests_total[5m]))
      - record: handler:http_request_seconds:p99_5m
        expr: histogram_quantile(0.99, sum by (handler, le) (rate(varve_http_request_duration_seconds_bucket[5m])))
      # Samples received per second.
      - record: job:samples_received:rate5m
        expr: sum by (job) (rate(varve_gateway_samples_total[5m]))

  - name: windows-1h
    interval: 5m
    rules:
      - record: job:up:avg1h
        expr: avg by (job) (avg_over_time(up[1h]))
      - record: job:cpu_cores:rate1h
        expr: sum by (job) (rate(process_cpu_seconds_total[1h]))
      - record: job:memory_bytes:max1h
        expr: sum by (job) (max_over_time(process_resident_memory_bytes[1h]))
      - record: handler_code:http_requests:rate1h
        expr: sum by (handler, code) (rate(varve_http_requests_total[1h]))
      - record: handler:http_request_seconds:p99_1h
        expr: histogram_quantile(0.99, sum by (handler, le) (rate(varve_http_request_duration_seconds_bucket[1h])))
      - record: job:samples_received:rate1h
        expr: sum by (job) (rate(varve_gateway_samples_total[1h]))

  - name: windows-1d
    interval: 1h
    rules:
      - record: job:up:avg1d
        expr: avg by (job) (avg_over_time(up[1d]))
      - record: job:cpu_cores:rate1d
        expr: sum by (job) (rate(process_cpu_seconds_total[1d]))
      - record: job:memory_bytes:max1d
        expr: sum by (job) (max_over_time(process_resident_memory_bytes[1d]))
      - record: handler_code:http_requests:rate1d
        expr: sum by (handler, code) (rate(varve_http_requests_total[1d]))
      - record: handler:http_request_seconds:p99_1d
        expr: histogram_quantile(0.99, sum by (handler, le) (rate(varve_http_request_duration_seconds_bucket[1d])))
      - record: job:samples_received:rate1d
        expr: sum by (job) (rate(varve_gateway_samples_total[1d]))
