# Alerts about scrape targets and their resource usage. The `hosts` group requires node_exporter on each host.

groups:
  - name: targets
    rules:
      # Varve nodes have separate alerts.
      - alert: TargetDown
        expr: up{job!="varve"} == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Target {{ $labels.instance }} of job {{ $labels.job }} is down."
          description: Scrapes of the target have failed for 10 minutes.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#targetdown"
      - alert: OpenFilesNearLimit
        expr: process_open_fds / process_max_fds > 0.8
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Target {{ $labels.instance }} of job {{ $labels.job }} is using {{ $value | humanizePercentage }} of its file descriptor limit."
          description: At the limit, the process cannot accept new connections.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#openfilesnearlimit"
      # 1 if a process uses as much memory as a day ago.
      - record: instance:memory_growth:ratio1d
        expr: avg_over_time(process_resident_memory_bytes[1h]) / avg_over_time(process_resident_memory_bytes[1h] offset 1d)
      - alert: MemoryGrows
        expr: instance:memory_growth:ratio1d > 1.5 and process_resident_memory_bytes > 1e9
        for: 6h
        labels:
          severity: info
        annotations:
          summary: "Target {{ $labels.instance }} of job {{ $labels.job }} is using {{ $value | humanize }} times as much memory as a day ago."
          description: The process uses more than 1 GB and may have a memory leak.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#memorygrows"

  - name: hosts
    interval: 5m
    rules:
      # Seconds until a file system is full, at the rate of the last six hours. Absent unless its usage is growing.
      - record: mountpoint:disk_full_seconds:deriv6h
        expr: |
          node_filesystem_avail_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}
            / -(deriv(node_filesystem_avail_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}[6h]) < 0)
      - record: mountpoint:disk_free:ratio
        expr: |
          node_filesystem_avail_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}
            / node_filesystem_size_bytes{fstype!~"tmpfs|ramfs|overlay|squashfs"}
      - record: instance:memory_used:ratio
        expr: 1 - node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes
      - alert: DiskFullSoon
        expr: mountpoint:disk_full_seconds:deriv6h < 86400 and mountpoint:disk_free:ratio < 0.2
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "File system {{ $labels.mountpoint }} on {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}."
          description: The prediction is based on the last six hours.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#diskfullsoon"
      - alert: DiskFullSoon
        expr: mountpoint:disk_full_seconds:deriv6h < 4 * 86400 and mountpoint:disk_free:ratio < 0.4
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "File system {{ $labels.mountpoint }} on {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}."
          description: The prediction is based on the last six hours.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#diskfullsoon"
      - alert: DiskFull
        expr: mountpoint:disk_free:ratio < 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "File system {{ $labels.mountpoint }} on {{ $labels.instance }} has {{ $value | humanizePercentage }} free space left."
          description: Varve rejects writes when its disk is nearly full.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#diskfull"
      - alert: HostMemoryFull
        expr: instance:memory_used:ratio > 0.95
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Host {{ $labels.instance }} is using {{ $value | humanizePercentage }} of its memory."
          description: The OOM killer may terminate any process on the host.
          runbook_url: "{{ $externalURL }}/docs/operations/runbooks.md#hostmemoryfull"
