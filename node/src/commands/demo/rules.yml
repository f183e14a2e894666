# What `varve demo` evaluates beside deploy/rules: one alert about its assistant, which fires.

groups:
  - name: assistant
    interval: 15s
    rules:
      - record: plugin:project_ai_failures:ratio5m
        expr: |
          sum by (plugin) (rate(project_ai_plugin_failures_total[5m]))
            / sum by (plugin) (rate(project_ai_plugin_duration_seconds_count[5m]))
      - alert: PluginFails
        expr: plugin:project_ai_failures:ratio5m > 0.1
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls of the plugin {{ $labels.plugin }} fail."
          description: The assistant answers without what the plugin knows. In this demo, that never ends.
