groups:
- name: second
  rules:
  - record: job:up:sum
    expr: sum by (job) (up)
  - record: minutes
    expr: count_over_time(one[1h:])
- name: first
  rules:
  - record: one
    expr: 1
  - alert: InstanceDown
    expr: up == 0
    for: 5m
    labels: {severity: page}
    annotations:
      summary: "Instance {{ $labels.instance }} down"
      description: "{{ $externalLabels.cluster }} {{ $externalURL }}"
  - alert: Always
    expr: 1
  - alert: SeveralDown
    expr: count(ALERTS{alertname="InstanceDown", alertstate="firing"}) > 1
    annotations:
      instances: '{{ range query "sort(up == 0)" }}{{ .Labels.instance }},{{ end }}'
