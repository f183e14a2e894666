# The rules of Prometheus' compliance suite for alert generators.
groups:
- name: NewAlerts_OrderCheck
  interval: 30s
  rules:
  - alert: NewAlerts_OrderCheck_Rule1
    expr: alert_generator_test_suite{alertname="NewAlerts_OrderCheck_Rule1", rulegroup="NewAlerts_OrderCheck"} > 10
    for: 3m
    labels: {foo: bar, rulegroup: NewAlerts_OrderCheck}
    annotations: {description: This should produce more alerts later}
  - alert: NewAlerts_OrderCheck_Rule2
    expr: >-
      (ALERTS{alertstate="firing", alertname="NewAlerts_OrderCheck_Rule1", foo="bar", variant="one"}
      + ignoring(variant) ALERTS{alertstate="firing", alertname="NewAlerts_OrderCheck_Rule1", foo="bar", variant="two"})
      == 2
    labels: {ba_dum: tss, foo: baz, rulegroup: NewAlerts_OrderCheck}
    annotations:
      description: Based on ALERTS. Old alertname was {{$labels.alertname}}. foo was {{.Labels.foo}}.
- name: PendingAndFiringAndResolved
  interval: 30s
  rules:
  - alert: PendingAndFiringAndResolved_SimpleAlert
    expr: alert_generator_test_suite{alertname="PendingAndFiringAndResolved_SimpleAlert"} > 10
    for: 6m
    labels: {foo: bar, rulegroup: PendingAndFiringAndResolved}
    annotations:
      description: SimpleAlert is firing
      summary: The value is {{$value}} {{.Value}}
- name: PendingAndResolved_AlwaysInactive
  interval: 30s
  rules:
  - alert: PendingAndResolved_AlwaysInactive_PendingAlert
    expr: alert_generator_test_suite{alertname="PendingAndResolved_AlwaysInactive_PendingAlert"} > 10
    for: 3m
    labels: {foo: bar, rulegroup: PendingAndResolved_AlwaysInactive}
  - alert: PendingAndResolved_AlwaysInactive_InactiveAlert
    expr: alert_generator_test_suite{alertname="PendingAndResolved_AlwaysInactive_InactiveAlert"} > 99
    for: 3m
    labels: {ba_dum: tss, rulegroup: PendingAndResolved_AlwaysInactive}
- name: ZeroFor_SmallFor
  interval: 30s
  rules:
  - alert: ZeroFor_SmallFor_ZeroFor
    expr: alert_generator_test_suite{alertname="ZeroFor_SmallFor_ZeroFor"} > 10
    labels: {foo: bar, rulegroup: ZeroFor_SmallFor}
    annotations:
      description: This should immediately fire
      template_test: >-
        {{humanize 1048576}} {{humanize1024 1048576}} {{humanizeDuration 135.3563}} {{humanizePercentage 0.959}}
        {{humanizeTimestamp 1643114203}}
      template_query_test: >-
        {{ define "testtemplate" }}Args are: {{.arg0}} {{.arg1}} {{.arg2}}.
        {{ with query "alert_generator_test_suite{rulegroup='ZeroFor_SmallFor',for='template'}" }}first_id:{{
        . | sortByLabel "id" | first | label "id"}},{{ range $v := sortByLabel "id" .}}{{ . | label "id" }}:{{
        . | value }},{{end}}{{end}}{{ end }}{{ template "testtemplate" (args "foo" "bar" 99) }}
  - alert: ZeroFor_SmallFor_SmallFor
    expr: alert_generator_test_suite{alertname="ZeroFor_SmallFor_SmallFor"} > 13
    for: 15s
    labels: {ba_dum: tss, rulegroup: ZeroFor_SmallFor}
    annotations:
      description: This should fire after an interval
      template_test: >-
        {{title "this part"}} {{toUpper "is testing"}} {{toLower "THE STRINGS"}}. {{ stripPort "[::1]:6006"}}
        {{ stripPort "127.0.0.1:4004"}}. {{parseDuration "2h10m15s"}}. {{if match "[0-9]+" "1234"}}{{
        reReplaceAll "r.*d" "replaced" "rpld text"}}{{end}}. {{if match "[0-9]+$" "1234a"}}WRONG{{end}}.
