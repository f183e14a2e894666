# varve test rules deploy/rules/tests/*.yml

rule_files: [../targets.yml]
evaluation_interval: 5m

tests:
  - name: all is well
    interval: 1m
    input_series:
      - { series: 'up{job="shop", instance="a"}', values: 1x480 0x5 1x15 }
      - { series: 'process_open_fds{job="shop", instance="a"}', values: 700x500 }
      - { series: 'process_max_fds{job="shop", instance="a"}', values: 1000x500 }
      - { series: 'node_filesystem_avail_bytes{instance="a", mountpoint="/", fstype="ext4"}', values: 50e9x500 }
      - { series: 'node_filesystem_size_bytes{instance="a", mountpoint="/", fstype="ext4"}', values: 100e9x500 }
      # It is full in an hour, but nobody minds.
      - { series: 'node_filesystem_avail_bytes{instance="a", mountpoint="/run", fstype="tmpfs"}', values: 560e6-1e6x500 }
      - { series: 'node_filesystem_size_bytes{instance="a", mountpoint="/run", fstype="tmpfs"}', values: 560e6x500 }
      - { series: 'node_memory_MemAvailable_bytes{instance="a"}', values: 1e9x500 }
      - { series: 'node_memory_MemTotal_bytes{instance="a"}', values: 10e9x500 }
    promql_expr_test:
      - { eval_time: 8h, expr: 'ALERTS{alertstate="firing"}', exp_samples: [] }
      - eval_time: 8h
        expr: instance:memory_used:ratio
        exp_samples:
          - { labels: 'instance:memory_used:ratio{instance="a"}', value: 0.9 }

  - name: a target is down, and another one has most of its files open
    external_url: http://varve.example
    interval: 1m
    input_series:
      - { series: 'up{job="shop", instance="a"}', values: 0x30 }
      - { series: 'process_open_fds{job="shop", instance="b"}', values: 900x30 }
      - { series: 'process_max_fds{job="shop", instance="b"}', values: 1000x30 }
    alert_rule_test:
      - eval_time: 20m
        alertname: TargetDown
        exp_alerts:
          - exp_labels: { job: shop, instance: a, severity: warning }
            exp_annotations:
              summary: Target a of job shop is down.
              description: Scrapes of the target have failed for 10 minutes.
              runbook_url: http://varve.example/docs/operations/runbooks.md#targetdown
      - eval_time: 20m
        alertname: OpenFilesNearLimit
        exp_alerts:
          - exp_labels: { job: shop, instance: b, severity: warning }
            exp_annotations:
              summary: Target b of job shop is using 90% of its file descriptor limit.
              description: At the limit, the process cannot accept new connections.
              runbook_url: http://varve.example/docs/operations/runbooks.md#openfilesnearlimit

  - name: disks and memory fill up
    external_url: http://varve.example
    interval: 1m
    input_series:
      # 100 MB a minute: full in 100 minutes at 8h.
      - { series: 'node_filesystem_avail_bytes{instance="a", mountpoint="/data", fstype="ext4"}', values: 58.0008e9-100e6x500 }
      - { series: 'node_filesystem_size_bytes{instance="a", mountpoint="/data", fstype="ext4"}', values: 100e9x500 }
      # 10 MB a minute: full in two days.
      - { series: 'node_filesystem_avail_bytes{instance="b", mountpoint="/data", fstype="ext4"}', values: 33.60008e9-10e6x500 }
      - { series: 'node_filesystem_size_bytes{instance="b", mountpoint="/data", fstype="ext4"}', values: 100e9x500 }
      - { series: 'node_filesystem_avail_bytes{instance="c", mountpoint="/data", fstype="ext4"}', values: 4e9x500 }
      - { series: 'node_filesystem_size_bytes{instance="c", mountpoint="/data", fstype="ext4"}', values: 100e9x500 }
      - { series: 'node_memory_MemAvailable_bytes{instance="a"}', values: 0.2e9x500 }
      - { series: 'node_memory_MemTotal_bytes{instance="a"}', values: 10e9x500 }
    alert_rule_test:
      - eval_time: 8h
        alertname: DiskFullSoon
        exp_alerts:
          - exp_labels: { instance: a, mountpoint: /data, fstype: ext4, severity: critical }
            exp_annotations:
              summary: File system /data on a will be full in 1h 40m 0s.
              description: The prediction is based on the last six hours.
              runbook_url: http://varve.example/docs/operations/runbooks.md#diskfullsoon
          - exp_labels: { instance: a, mountpoint: /data, fstype: ext4, severity: warning }
            exp_annotations:
              summary: File system /data on a will be full in 1h 40m 0s.
              description: The prediction is based on the last six hours.
              runbook_url: http://varve.example/docs/operations/runbooks.md#diskfullsoon
          - exp_labels: { instance: b, mountpoint: /data, fstype: ext4, severity: warning }
            exp_annotations:
              summary: File system /data on b will be full in 2d 0h 0m 0s.
              description: The prediction is based on the last six hours.
              runbook_url: http://varve.example/docs/operations/runbooks.md#diskfullsoon
      - eval_time: 8h
        alertname: DiskFull
        exp_alerts:
          - exp_labels: { instance: c, mountpoint: /data, fstype: ext4, severity: critical }
            exp_annotations:
              summary: File system /data on c has 4% free space left.
              description: Varve rejects writes when its disk is nearly full.
              runbook_url: http://varve.example/docs/operations/runbooks.md#diskfull
      - eval_time: 8h
        alertname: HostMemoryFull
        exp_alerts:
          - exp_labels: { instance: a, severity: warning }
            exp_annotations:
              summary: Host a is using 98% of its memory.
              description: The OOM killer may terminate any process on the host.
              runbook_url: http://varve.example/docs/operations/runbooks.md#hostmemoryfull

  - name: a process uses twice the memory of yesterday
    external_url: http://varve.example
    interval: 1m
    input_series:
      - { series: 'process_resident_memory_bytes{job="shop", instance="a"}', values: 1e9x1440 2e9x600 }
    alert_rule_test:
      - eval_time: 33h
        alertname: MemoryGrows
        exp_alerts:
          - exp_labels: { job: shop, instance: a, severity: info }
            exp_annotations:
              summary: Target a of job shop is using 2 times as much memory as a day ago.
              description: The process uses more than 1 GB and may have a memory leak.
              runbook_url: http://varve.example/docs/operations/runbooks.md#memorygrows
