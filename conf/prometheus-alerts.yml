# Prometheus alert rules for znoded. Add this file to `rule_files`, and scrape every member in a job called `znoded`
# (only ZnodedMemberDown and ZnodedProxyDown need that name). With several clusters, give each its own job, with a name that starts
# with `znoded`. Scrape proxies in the job of their cluster, with the target label `role: proxy`.
# The runbook links are relative to the source tree: put the address of your copy of the docs in front of `docs/`.
groups:
  - name: znoded
    rules:
      - alert: ZnodedMemberDown
        expr: up{job=~"znoded.*", role!="proxy"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook_url: docs/runbooks.md#member-down
      - alert: ZnodedNoQuorum
        expr: znoded_serving == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no leader and does not serve"
          runbook_url: docs/runbooks.md#no-quorum
      - alert: ZnodedDiskFull
        expr: znoded_writes_accepted == 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} refuses writes: its disk is full"
          runbook_url: docs/runbooks.md#disk-full
      - alert: ZnodedFrequentLeaderChanges
        expr: max by (job) (round(increase(znoded_leader_changes_total[1h]))) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} leader changes in the last hour"
          runbook_url: docs/runbooks.md#frequent-leader-changes
      - alert: ZnodedSlowCommits
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(znoded_commit_duration_seconds_bucket[5m]))) > 0.025
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Commit latency p99 at {{ $labels.instance }} is above 25 ms"
          runbook_url: docs/runbooks.md#slow-commits
      - alert: ZnodedFollowerLag
        expr: znoded_follower_lag_entries > 1000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.follower }} is more than 1,000 entries behind"
          runbook_url: docs/runbooks.md#follower-lag
      # The baseline is the six hours before. It may be 0, so fewer than five expirations never count.
      - alert: ZnodedSessionExpirations
        expr: >-
          sum by (job) (rate(znoded_stale_sessions_expired_total[5m]))
          > 5 * sum by (job) (rate(znoded_stale_sessions_expired_total[6h] offset 5m))
          and sum by (job) (increase(znoded_stale_sessions_expired_total[5m])) >= 5
        labels:
          severity: warning
        annotations:
          summary: "Sessions expire at more than 5 times the usual rate"
          runbook_url: docs/runbooks.md#session-expirations
      - alert: ZnodedSlowWatches
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(znoded_watch_delivery_delay_seconds_bucket[5m]))) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Watch delivery p99 at {{ $labels.instance }} is above 1 s"
          runbook_url: docs/runbooks.md#slow-watches
      - alert: ZnodedKeyspaceFilling
        expr: max by (job) (znoded_keyspace_bytes / (znoded_keyspace_limit_bytes > 0)) > 0.7
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The tree takes {{ $value | humanizePercentage }} of limits.keyspace_bytes"
          runbook_url: docs/runbooks.md#keyspace-filling
      - alert: ZnodedReactorStalls
        expr: rate(znoded_reactor_delay_seconds_sum[5m]) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is stalled for more than a quarter of the time"
          runbook_url: docs/runbooks.md#reactor-stalls
      - alert: ZnodedConnectionsRefused
        expr: rate(znoded_connection_rejected_total[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps refusing connections at a limit"
          runbook_url: docs/runbooks.md#connections-refused
      - alert: ZnodedFileDescriptors
        expr: znoded_open_file_descriptor_count / znoded_max_file_descriptor_count > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses more than 80 % of its file descriptors"
          runbook_url: docs/runbooks.md#file-descriptors
      - alert: ZnodedCertificateExpiry
        expr: znoded_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.file }} at {{ $labels.instance }} expires within 14 days"
          runbook_url: docs/runbooks.md#certificate-expiry
      - alert: ZnodedBackupTooOld
        expr: time() - max by (job) (znoded_last_backup_timestamp_seconds) > 26 * 3600
        labels:
          severity: warning
        annotations:
          summary: "The last backup is more than 26 hours old"
          runbook_url: docs/runbooks.md#backup-too-old
      - alert: ZnodedProxyDown
        expr: up{job=~"znoded.*", role="proxy"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Proxy {{ $labels.instance }} does not answer"
          runbook_url: docs/runbooks.md#proxy-down
      - alert: ZnodedProxyNotServing
        expr: znoded_proxy_serving == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Proxy {{ $labels.instance }} does not serve clients{{ with $labels.cell }} of cell {{ . }}{{ end }}"
          runbook_url: docs/runbooks.md#proxy-not-serving
      - alert: ZnodedNoProxyServing
        expr: max by (job, cell) (znoded_proxy_serving) == 0 or max by (job) (up{job=~"znoded.*", role="proxy"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No proxy serves clients{{ with $labels.cell }} of cell {{ . }}{{ end }}"
          runbook_url: docs/runbooks.md#proxy-not-serving
      - alert: ZnodedProxyLag
        expr: znoded_proxy_lag_seconds > 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Proxy {{ $labels.instance }} is more than 1 s behind its upstream"
          runbook_url: docs/runbooks.md#proxy-lag
      - alert: ZnodedSlowProxiesDropped
        expr: round(increase(znoded_feed_slow_drops_total[15m])) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps dropping proxies that do not keep up"
          runbook_url: docs/runbooks.md#proxy-lag
