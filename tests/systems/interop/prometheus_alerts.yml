# For `promtool test rules`. Each case has a series just inside the threshold and one beyond it.
rule_files:
  - ../../../conf/prometheus-alerts.yml
evaluation_interval: 1m
tests:
  - name: ZnodedMemberDown
    interval: 1m
    input_series:
      - series: 'up{job="znoded", instance="good"}'
        values: '1x9'
      - series: 'up{job="znoded", instance="bad"}'
        values: '1x4 0x4'
      - series: 'up{job="znoded", instance="proxy", role="proxy"}'
        values: '0x9'
      - series: 'up{job="web", instance="other"}'
        values: '0x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMemberDown", alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMemberDown", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMemberDown", alertstate="firing", severity="critical", job="znoded", instance="bad"}'
            value: 1
  - name: ZnodedMemberDown beside probes
    interval: 1m
    input_series:
      - series: 'up{job="znoded-probe", instance="p"}'
        values: '1 1 0x20'
      - series: 'znoded_probe_up{job="znoded-probe", instance="p"}'
        values: '1 1 stale'
      - series: 'up{job="znoded", instance="labelled", role="probe"}'
        values: '0x20'
      - series: 'up{job="znoded", instance="a"}'
        values: '1x9 0x10'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedMemberDown", alertstate="firing"}[1d])
        eval_time: 10m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMemberDown", alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMemberDown", alertstate="firing", severity="critical", job="znoded", instance="a"}'
            value: 1
  - name: ZnodedMemberNotScraped
    interval: 1m
    input_series:
      - series: 'up{job="znoded", instance="a"}'
        values: '1x20'
      - series: 'up{job="znoded", instance="b"}'
        values: '1x9 stale'
      - series: 'up{job="znoded", instance="p", role="proxy"}'
        values: '1x20'
      - series: 'znoded_quorum_size{job="znoded", instance="a"}'
        values: '2x20'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMemberNotScraped", alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMemberNotScraped", alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMemberNotScraped", alertstate="firing", severity="warning", job="znoded"}'
            value: 1
  - name: ZnodedMemberNotScraped beside probes
    interval: 1m
    input_series:
      - series: 'up{job="znoded", instance="a"}'
        values: '1x20'
      - series: 'up{job="znoded", instance="b"}'
        values: '1x9 stale'
      - series: 'up{job="znoded", instance="labelled", role="probe"}'
        values: '0x20'
      - series: 'up{job="znoded", instance="p"}'
        values: '1x20'
      - series: 'znoded_probe_up{job="znoded", instance="p"}'
        values: '1x20'
      - series: 'znoded_quorum_size{job="znoded", instance="a"}'
        values: '2x20'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedMemberNotScraped", alertstate="firing"}[1d])
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMemberNotScraped", alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMemberNotScraped", alertstate="firing", severity="warning", job="znoded"}'
            value: 1
  - name: ZnodedMetricsMissing
    interval: 1m
    input_series:
      - series: 'up{job="znoded", instance="good"}'
        values: '1x19 stale'
      - series: 'znoded_serving{job="znoded", instance="good"}'
        values: '0x19'
      - series: 'up{job="znoded", instance="other"}'
        values: '0x6 1x12 stale'
      - series: 'up{job="znoded", instance="p", role="proxy"}'
        values: '1x6 stale'
      - series: 'znoded_proxy_serving{job="znoded", instance="p", role="proxy"}'
        values: '1x6'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing"}
        eval_time: 6m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing", severity="warning", job="znoded", instance="other"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing", severity="warning", job="znoded", role="proxy"}'
            value: 1
      - expr: ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing", severity="warning", job="znoded"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing", severity="warning", job="znoded", role="proxy"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing", severity="warning", job=""}'
            value: 1
  - name: ZnodedMetricsMissing beside a probe
    interval: 1m
    input_series:
      - series: 'up{job="znoded-probe", instance="p"}'
        values: '1x20'
      - series: 'znoded_probe_up{job="znoded-probe", instance="p"}'
        values: '1x20'
      - series: 'up{job="znoded", instance="a"}'
        values: '1x20'
      - series: 'znoded_serving{job="znoded", instance="a"}'
        values: '1x20'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing"}[1d])
        eval_time: 20m
        exp_samples: []
  - name: ZnodedMetricsMissing with only a probe
    interval: 1m
    input_series:
      - series: 'up{job="znoded-probe", instance="p"}'
        values: '1x20'
      - series: 'znoded_probe_up{job="znoded-probe", instance="p"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMetricsMissing", alertstate="firing", severity="warning", job=""}'
            value: 1
  - name: ZnodedNoQuorum
    interval: 1m
    input_series:
      - series: 'znoded_serving{job="znoded", instance="good"}'
        values: '1x6 0 1x2'
      - series: 'znoded_serving{job="znoded", instance="bad"}'
        values: '1x4 0x4'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedNoQuorum", alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedNoQuorum", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedNoQuorum", alertstate="firing", severity="critical", job="znoded", instance="bad"}'
            value: 1
  - name: ZnodedLockProbeFailing
    interval: 1m
    input_series:
      - series: 'znoded_probe_up{job="znoded", instance="failover"}'
        values: '0 1 0 1x9'
      - series: 'znoded_probe_attempts_total{job="znoded", instance="failover", result="failure"}'
        values: '0 0 4x10'
      - series: 'znoded_probe_attempts_total{job="znoded", instance="failover", result="success"}'
        values: '0+6x12'
      - series: 'znoded_probe_up{job="znoded", instance="bad"}'
        values: '1x4 0x7'
      - series: 'znoded_probe_attempts_total{job="znoded", instance="bad", result="failure"}'
        values: '0x4 6+6x7'
      - series: 'znoded_probe_up{job="znoded", instance="flaky"}'
        values: '1x12'
      - series: 'znoded_probe_attempts_total{job="znoded", instance="flaky", result="failure"}'
        values: '0x4 3+3x7'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedLockProbeFailing", alertstate="firing"}[1d])
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedLockProbeFailing", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedLockProbeFailing", alertstate="firing", severity="critical", job="znoded", instance="bad"}'
            value: 1
      - expr: ALERTS{alertname="ZnodedLockProbeFailing", alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedLockProbeFailing", alertstate="firing", severity="critical", job="znoded", instance="bad"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedLockProbeFailing", alertstate="firing", severity="critical", job="znoded", instance="flaky"}'
            value: 1
  - name: ZnodedLockProbeDown
    interval: 1m
    input_series:
      - series: 'up{job="znoded-probe", instance="p"}'
        values: '1 1 0x20'
      - series: 'znoded_probe_up{job="znoded-probe", instance="p"}'
        values: '1 1 stale'
      - series: 'up{job="znoded", instance="labelled", role="probe"}'
        values: '0x20'
      - series: 'up{job="znoded", instance="a"}'
        values: '1x9 0x10'
      - series: 'up{job="znoded", instance="p"}'
        values: '1x20'
      - series: 'znoded_probe_up{job="znoded", instance="p"}'
        values: '0x20'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedLockProbeDown", alertstate="firing"}[1d])
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedLockProbeDown", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedLockProbeDown", alertstate="firing", severity="warning", job="znoded-probe", instance="p"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedLockProbeDown", alertstate="firing", severity="warning", job="znoded", instance="labelled", role="probe"}'
            value: 1
  - name: ZnodedFilesLost
    interval: 1m
    input_series:
      - series: 'znoded_files_lost{job="znoded", instance="healed"}'
        values: '0x4 1 0x3'
      - series: 'znoded_files_lost{job="znoded", instance="bad"}'
        values: '0x4 1x4'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedFilesLost", alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedFilesLost", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedFilesLost", alertstate="firing", severity="critical", job="znoded", instance="bad"}'
            value: 1
  - name: ZnodedDiskFull
    interval: 1m
    input_series:
      - series: 'znoded_writes_accepted{job="znoded", instance="good"}'
        values: '1x9'
      - series: 'znoded_writes_accepted{job="znoded", instance="bad"}'
        values: '1x4 0x4'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedDiskFull", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedDiskFull", alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedDiskFull", alertstate="firing", severity="critical", job="znoded", instance="bad"}'
            value: 1
  - name: ZnodedStateDiverged
    interval: 1m
    input_series:
      - series: 'znoded_divergence_alarms{job="znoded-good", instance="one"}'
        values: '0x9'
      - series: 'znoded_divergence_alarms{job="znoded", instance="one"}'
        values: '0x3 1x3 0x1'
      - series: 'znoded_divergence_alarms{job="znoded", instance="repaired"}'
        values: '0x3 _x2 1x1 0x1'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedStateDiverged", alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedStateDiverged", alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedStateDiverged", alertstate="firing", severity="critical", job="znoded"}'
            value: 1
      - expr: ALERTS{alertname="ZnodedStateDiverged", alertstate="firing"}
        eval_time: 9m
        exp_samples: []
  - name: ZnodedFrequentLeaderChanges
    interval: 1m
    input_series:
      - series: 'znoded_leader_changes_total{job="good", instance="a"}'
        values: '0x69 1 2 3x20'
      - series: 'znoded_leader_changes_total{job="bad", instance="a"}'
        values: '0x69 1 2 3 4x20'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedFrequentLeaderChanges", alertstate="firing"}
        eval_time: 72m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedFrequentLeaderChanges", alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedFrequentLeaderChanges", alertstate="firing", severity="warning", job="bad"}'
            value: 1
  - name: ZnodedMemberUnfit
    interval: 1m
    input_series:
      - series: 'znoded_member_unfit{job="znoded", instance="briefly", cause="cpu"}'
        values: '0x7 1 1 0x5'
      - series: 'znoded_member_unfit{job="znoded", instance="bad", cause="cpu"}'
        values: '0x15'
      - series: 'znoded_member_unfit{job="znoded", instance="bad", cause="disk_slow"}'
        values: '0x4 1 1 1 1 0 1x5'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMemberUnfit", alertstate="firing"}
        eval_time: 7m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMemberUnfit", alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMemberUnfit", alertstate="firing", severity="warning", job="znoded", instance="bad", cause="disk_slow"}'
            value: 1
  - name: ZnodedMemberUnfit on a new Prometheus
    interval: 1m
    input_series:
      - series: 'znoded_member_unfit{job="znoded", instance="briefly"}'
        values: '1 1 0x6'
      - series: 'znoded_member_unfit{job="znoded", instance="a"}'
        values: '1x8'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedMemberUnfit", alertstate="firing"}[1d])
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMemberUnfit", alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMemberUnfit", alertstate="firing", severity="warning", job="znoded", instance="a"}'
            value: 1
  - name: ZnodedSlowCommits
    interval: 1m
    input_series:
      - series: 'znoded_commit_duration_seconds_bucket{job="znoded", instance="good", le="0.025"}'
        values: '0+995x20'
      - series: 'znoded_commit_duration_seconds_bucket{job="znoded", instance="good", le="0.05"}'
        values: '0+1000x20'
      - series: 'znoded_commit_duration_seconds_bucket{job="znoded", instance="good", le="+Inf"}'
        values: '0+1000x20'
      - series: 'znoded_commit_duration_seconds_bucket{job="znoded", instance="bad", le="0.025"}'
        values: '0+980x20'
      - series: 'znoded_commit_duration_seconds_bucket{job="znoded", instance="bad", le="0.05"}'
        values: '0+1000x20'
      - series: 'znoded_commit_duration_seconds_bucket{job="znoded", instance="bad", le="+Inf"}'
        values: '0+1000x20'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedSlowCommits", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedSlowCommits", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedSlowCommits", alertstate="firing", severity="warning", job="znoded", instance="bad"}'
            value: 1
  - name: ZnodedBackpressure
    interval: 1m
    input_series:
      - series: 'znoded_backpressure{job="burst", instance="a"}'
        values: '0x4 1 1 0x6'
      - series: 'znoded_backpressure{job="bad", instance="a"}'
        values: '0x4 1x8'
      - series: 'znoded_backpressure{job="bad", instance="b"}'
        values: '0x4 1x8'
      - series: 'znoded_backpressure{job="mostly", instance="a"}'
        values: '0x4 1 1 1 0 1 1 1 0 1'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedBackpressure", alertstate="firing"}
        eval_time: 8m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedBackpressure", alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedBackpressure", alertstate="firing", severity="warning", job="bad"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedBackpressure", alertstate="firing", severity="warning", job="mostly"}'
            value: 1
  - name: ZnodedBackpressure on a new Prometheus
    interval: 1m
    input_series:
      - series: 'znoded_backpressure{job="burst"}'
        values: '1 1 0x6'
      - series: 'znoded_backpressure{job="bad"}'
        values: '1x8'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedBackpressure", alertstate="firing"}[1d])
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedBackpressure", alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedBackpressure", alertstate="firing", severity="warning", job="bad"}'
            value: 1
  - name: ZnodedFollowerLag
    interval: 1m
    input_series:
      - series: 'znoded_follower_lag_entries{job="znoded", instance="good", follower="2"}'
        values: '1000x9'
      - series: 'znoded_follower_lag_entries{job="znoded", instance="bad", follower="2"}'
        values: '0x4 1001x4'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedFollowerLag", alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedFollowerLag", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedFollowerLag", alertstate="firing", severity="warning", job="znoded", instance="bad", follower="2"}'
            value: 1
  - name: ZnodedSessionExpirations
    interval: 1m
    input_series:
      - series: 'znoded_stale_sessions_expired_total{job="good", instance="a"}'
        values: '0+2x400 808+8x10'
      - series: 'znoded_stale_sessions_expired_total{job="bad", instance="a"}'
        values: '0+2x400 814+14x10'
      - series: 'znoded_stale_sessions_expired_total{job="quiet", instance="a"}'
        values: '0x403 1x10'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedSessionExpirations", alertstate="firing"}
        eval_time: 400m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedSessionExpirations", alertstate="firing"}
        eval_time: 406m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedSessionExpirations", alertstate="firing", severity="warning", job="bad"}'
            value: 1
  - name: ZnodedSessionExpirations at a steady rate
    interval: 1m
    input_series:
      - series: 'znoded_stale_sessions_expired_total{job="new-prometheus"}'
        values: '9000+10x90'
      - series: 'znoded_stale_sessions_expired_total{job="new-cluster"}'
        values: '0 0 0+10x90'
      - series: 'znoded_stale_sessions_expired_total{job="gap"}'
        values: '0+10x15 _x400 4160+10x30'
      - series: 'znoded_stale_sessions_expired_total{job="failover", instance="a"}'
        values: '0+10x30 0x60'
      - series: 'znoded_stale_sessions_expired_total{job="failover", instance="b"}'
        values: '0x30 10+10x60'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedSessionExpirations", alertstate="firing"}[1d])
        eval_time: 445m
        exp_samples: []
  - name: ZnodedSessionExpirations on a new Prometheus
    interval: 1m
    input_series:
      - series: 'znoded_stale_sessions_expired_total{job="bad"}'
        values: '0+2x20 60+20x9'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedSessionExpirations", alertstate="firing"}[1d])
        eval_time: 20m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedSessionExpirations", alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedSessionExpirations", alertstate="firing", severity="warning", job="bad"}'
            value: 1
  - name: ZnodedSlowWatches
    interval: 1m
    input_series:
      - series: 'znoded_watch_delivery_delay_seconds_bucket{job="znoded", instance="good", le="1.0"}'
        values: '0+995x20'
      - series: 'znoded_watch_delivery_delay_seconds_bucket{job="znoded", instance="good", le="2.5"}'
        values: '0+1000x20'
      - series: 'znoded_watch_delivery_delay_seconds_bucket{job="znoded", instance="good", le="+Inf"}'
        values: '0+1000x20'
      - series: 'znoded_watch_delivery_delay_seconds_bucket{job="znoded", instance="bad", le="1.0"}'
        values: '0+980x20'
      - series: 'znoded_watch_delivery_delay_seconds_bucket{job="znoded", instance="bad", le="2.5"}'
        values: '0+1000x20'
      - series: 'znoded_watch_delivery_delay_seconds_bucket{job="znoded", instance="bad", le="+Inf"}'
        values: '0+1000x20'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedSlowWatches", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedSlowWatches", alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedSlowWatches", alertstate="firing", severity="warning", job="znoded", instance="bad"}'
            value: 1
  - name: ZnodedKeyspaceFilling
    interval: 1m
    input_series:
      - series: 'znoded_keyspace_bytes{job="good", instance="a"}'
        values: '69x9'
      - series: 'znoded_keyspace_bytes{job="bad", instance="a"}'
        values: '71x9'
      - series: 'znoded_keyspace_limit_bytes{job="good", instance="a"}'
        values: '100x9'
      - series: 'znoded_keyspace_limit_bytes{job="bad", instance="a"}'
        values: '100x9'
      - series: 'znoded_keyspace_bytes{job="unlimited", instance="a"}'
        values: '9x9'
      - series: 'znoded_keyspace_limit_bytes{job="unlimited", instance="a"}'
        values: '0x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedKeyspaceFilling", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedKeyspaceFilling", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedKeyspaceFilling", alertstate="firing", severity="warning", job="bad"}'
            value: 1
  - name: ZnodedMemoryFilling
    interval: 1m
    input_series:
      - series: 'znoded_memory_used_bytes{job="znoded", instance="good"}'
        values: '79x9'
      - series: 'znoded_memory_room_bytes{job="znoded", instance="good"}'
        values: '100x9'
      - series: 'znoded_memory_used_bytes{job="znoded", instance="bad"}'
        values: '81x9'
      - series: 'znoded_memory_room_bytes{job="znoded", instance="bad"}'
        values: '100x9'
      - series: 'znoded_memory_used_bytes{job="znoded", instance="unlimited"}'
        values: '9x9'
      - series: 'znoded_memory_room_bytes{job="znoded", instance="unlimited"}'
        values: '0x9'
      - series: 'znoded_tree_memory_bytes{job="good", instance="a"}'
        values: '79x9'
      - series: 'znoded_tree_memory_limit_bytes{job="good", instance="a"}'
        values: '100x9'
      - series: 'znoded_tree_memory_bytes{job="small-voter-down", instance="a"}'
        values: '81x9'
      - series: 'znoded_tree_memory_limit_bytes{job="small-voter-down", instance="a"}'
        values: '100x9'
      - series: 'znoded_tree_memory_bytes{job="unlimited", instance="a"}'
        values: '9x9'
      - series: 'znoded_tree_memory_limit_bytes{job="unlimited", instance="a"}'
        values: '0x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMemoryFilling", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMemoryFilling", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMemoryFilling", alertstate="firing", severity="warning", job="znoded", instance="bad"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedMemoryFilling", alertstate="firing", severity="warning", job="small-voter-down"}'
            value: 1
  - name: ZnodedQuotaExceeded
    interval: 1m
    input_series:
      - series: 'znoded_quotas_exceeded{job="good"}'
        values: '0x9'
      - series: 'znoded_quotas_exceeded{job="bad"}'
        values: '1x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedQuotaExceeded", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedQuotaExceeded", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedQuotaExceeded", alertstate="firing", severity="warning", job="bad"}'
            value: 1
  - name: ZnodedTenantThrottled
    interval: 1m
    input_series:
      - series: 'znoded_tenant_throttled_total{job="znoded", tenant="bursts", kind="write"}'
        values: '500 600x3 700x3 800x3 900x3'
      - series: 'znoded_tenant_throttled_total{job="znoded", tenant="bad", kind="write", instance="a"}'
        values: '0+60x15'
      - series: 'znoded_tenant_throttled_total{job="znoded", tenant="bad", kind="write", instance="b"}'
        values: '0x15'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedTenantThrottled", alertstate="firing"}[1d])
        eval_time: 10m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedTenantThrottled", alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedTenantThrottled", alertstate="firing", severity="warning", job="znoded", tenant="bad", kind="write"}'
            value: 1
  - name: ZnodedTenantQuota
    interval: 1m
    input_series:
      - series: 'znoded_tenant_znodes{job="znoded", tenant="good", instance="a"}'
        values: '90x15'
      - series: 'znoded_tenant_znodes{job="znoded", tenant="good", instance="b"}'
        values: '90x15'
      - series: 'znoded_tenant_limit{job="znoded", tenant="good", limit="max_znodes"}'
        values: '100x15'
      - series: 'znoded_tenant_znodes{job="znoded", tenant="znodes", instance="a"}'
        values: '92x15'
      - series: 'znoded_tenant_znodes{job="znoded", tenant="znodes", instance="b"}'
        values: '92x15'
      - series: 'znoded_tenant_limit{job="znoded", tenant="znodes", limit="max_znodes"}'
        values: '100x15'
      - series: 'znoded_tenant_bytes{job="znoded", tenant="good", instance="a"}'
        values: '90x15'
      - series: 'znoded_tenant_bytes{job="znoded", tenant="good", instance="b"}'
        values: '90x15'
      - series: 'znoded_tenant_limit{job="znoded", tenant="good", limit="max_bytes"}'
        values: '100x15'
      - series: 'znoded_tenant_bytes{job="znoded", tenant="bytes", instance="a"}'
        values: '92x15'
      - series: 'znoded_tenant_bytes{job="znoded", tenant="bytes", instance="b"}'
        values: '92x15'
      - series: 'znoded_tenant_limit{job="znoded", tenant="bytes", limit="max_bytes"}'
        values: '100x15'
      - series: 'znoded_tenant_watches{job="znoded", tenant="good", instance="a"}'
        values: '45x15'
      - series: 'znoded_tenant_watches{job="znoded", tenant="good", instance="b"}'
        values: '45x15'
      - series: 'znoded_tenant_limit{job="znoded", tenant="good", limit="max_watches"}'
        values: '100x15'
      - series: 'znoded_tenant_watches{job="znoded", tenant="watches", instance="a"}'
        values: '46x15'
      - series: 'znoded_tenant_watches{job="znoded", tenant="watches", instance="b"}'
        values: '46x15'
      - series: 'znoded_tenant_limit{job="znoded", tenant="watches", limit="max_watches"}'
        values: '100x15'
      - series: 'znoded_tenant_znodes{job="znoded", tenant="unlimited"}'
        values: '999x15'
      - series: 'znoded_tenant_quota_refusals_total{job="znoded", tenant="good"}'
        values: '7 8x14'
      - series: 'znoded_tenant_quota_refusals_total{job="znoded", tenant="refused"}'
        values: '0+1x15'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="ZnodedTenantQuota", alertstate="firing"}[1d])
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedTenantQuota", alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedTenantQuota", alertstate="firing", severity="warning", job="znoded", tenant="znodes"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedTenantQuota", alertstate="firing", severity="warning", job="znoded", tenant="bytes"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedTenantQuota", alertstate="firing", severity="warning", job="znoded", tenant="watches"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedTenantQuota", alertstate="firing", severity="warning", job="znoded", tenant="refused"}'
            value: 1
  - name: ZnodedSequenceCounter
    interval: 1m
    input_series:
      - series: 'znoded_sequence_number_max{job="good"}'
        values: '1610612735x9'
      - series: 'znoded_sequence_number_max{job="bad"}'
        values: '1610612736x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedSequenceCounter", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedSequenceCounter", alertstate="firing", severity="warning", job="bad"}'
            value: 1
  - name: ZnodedReactorStalls
    interval: 1m
    input_series:
      - series: 'znoded_reactor_delay_seconds_sum{job="znoded", instance="good"}'
        values: '0+12x20'
      - series: 'znoded_reactor_delay_seconds_sum{job="znoded", instance="bad"}'
        values: '0+20x20'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedReactorStalls", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedReactorStalls", alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedReactorStalls", alertstate="firing", severity="warning", job="znoded", instance="bad"}'
            value: 1
  - name: ZnodedLogLinesDropped
    interval: 1m
    input_series:
      - series: 'znoded_log_lines_dropped_total{job="znoded", instance="good", output="log"}'
        values: '7x20'
      - series: 'znoded_log_lines_dropped_total{job="znoded", instance="bad", output="log"}'
        values: '0x5 0+20x15'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedLogLinesDropped", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedLogLinesDropped", alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedLogLinesDropped", alertstate="firing", severity="warning", job="znoded", instance="bad", output="log"}'
            value: 1
  - name: ZnodedConnectionsRefused
    interval: 1m
    input_series:
      - series: 'znoded_connection_rejected_total{job="znoded", instance="good"}'
        values: '0 50x20'
      - series: 'znoded_connection_rejected_total{job="znoded", instance="bad"}'
        values: '0+1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedConnectionsRefused", alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedConnectionsRefused", alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedConnectionsRefused", alertstate="firing", severity="warning", job="znoded", instance="bad"}'
            value: 1
  - name: ZnodedFileDescriptors
    interval: 1m
    input_series:
      - series: 'znoded_open_file_descriptor_count{job="znoded", instance="good"}'
        values: '80x9'
      - series: 'znoded_open_file_descriptor_count{job="znoded", instance="bad"}'
        values: '81x9'
      - series: 'znoded_max_file_descriptor_count{job="znoded", instance="good"}'
        values: '100x9'
      - series: 'znoded_max_file_descriptor_count{job="znoded", instance="bad"}'
        values: '100x9'
      - series: 'znoded_max_file_descriptor_count{job="znoded", instance="exhausted"}'
        values: '1000x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedFileDescriptors", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedFileDescriptors", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedFileDescriptors", alertstate="firing", severity="warning", job="znoded", instance="bad"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedFileDescriptors", alertstate="firing", severity="warning", job="znoded", instance="exhausted"}'
            value: 1
  - name: ZnodedCertificateExpiry
    interval: 1m
    input_series:
      - series: 'znoded_certificate_expiry_timestamp_seconds{job="znoded", instance="good", file="a.pem"}'
        values: '1300000x9'
      - series: 'znoded_certificate_expiry_timestamp_seconds{job="znoded", instance="bad", file="a.pem"}'
        values: '1209900x9'
      - series: 'znoded_certificate_deadline_timestamp_seconds{job="znoded", instance="good", what="app", due="0"}'
        values: '3600x9'
      - series: 'znoded_certificate_deadline_timestamp_seconds{job="znoded", instance="bad", what="app", due="1"}'
        values: '_x5 3600x4'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedCertificateExpiry", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedCertificateExpiry", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedCertificateExpiry", alertstate="firing", severity="warning", job="znoded", instance="bad", file="a.pem"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedCertificateExpiry", alertstate="firing", severity="warning", job="znoded", instance="bad", what="app", due="1"}'
            value: 1
  - name: ZnodedBackupTooOld
    interval: 1m
    input_series:
      - series: 'znoded_last_backup_timestamp_seconds{job="good", instance="a"}'
        values: '-90000x9'
      - series: 'znoded_last_backup_timestamp_seconds{job="bad", instance="a"}'
        values: '-93300x9'
      - series: 'znoded_last_backup_timestamp_seconds{job="good", instance="b"}'
        values: '-200000x9'
      - series: 'znoded_last_backup_timestamp_seconds{job="restarted", instance="a"}'
        values: '-93300 stale'
      - series: 'znoded_last_backup_timestamp_seconds{job="weekly", instance="a"}'
        values: '-200000x9'
      - series: 'znoded_backup_interval_seconds{job="weekly", instance="a"}'
        values: '604800x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedBackupTooOld", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedBackupTooOld", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedBackupTooOld", alertstate="firing", severity="warning", job="restarted"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedBackupTooOld", alertstate="firing", severity="warning", job="bad"}'
            value: 1
  - name: ZnodedBackupsFailing
    interval: 1m
    input_series:
      - series: 'znoded_backup_failures_total{job="never"}'
        values: '1x30'
      - series: 'znoded_backup_failures_total{job="once"}'
        values: '0x5 1x25'
      - series: 'znoded_last_backup_timestamp_seconds{job="once"}'
        values: '0x30'
      - series: 'znoded_backup_failures_total{job="again"}'
        values: '0+1x30'
      - series: 'znoded_last_backup_timestamp_seconds{job="again"}'
        values: '0x30'
      - series: 'znoded_backup_failures_total{job="unused"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedBackupsFailing", alertstate="firing"}
        eval_time: 9m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedBackupsFailing", alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedBackupsFailing", alertstate="firing", severity="warning", job="never"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedBackupsFailing", alertstate="firing", severity="warning", job="again"}'
            value: 1
  - name: ZnodedNoBackup
    interval: 1m
    input_series:
      - series: 'znoded_backup_interval_seconds{job="hangs"}'
        values: '3600x130'
      - series: 'znoded_backup_interval_seconds{job="good", instance="a"}'
        values: '3600x130'
      - series: 'znoded_last_backup_timestamp_seconds{job="good", instance="b"}'
        values: '0x130'
      - series: 'znoded_backup_interval_seconds{job="unused"}'
        values: '0x130'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedNoBackup", alertstate="firing"}
        eval_time: 119m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedNoBackup", alertstate="firing"}
        eval_time: 121m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedNoBackup", alertstate="firing", severity="warning", job="hangs"}'
            value: 1
  - name: ZnodedProxyDown
    interval: 1m
    input_series:
      - series: 'up{job="znoded", instance="good", role="proxy"}'
        values: '1x9'
      - series: 'up{job="znoded", instance="bad", role="proxy"}'
        values: '1x4 0x4'
      - series: 'up{job="znoded", instance="member"}'
        values: '0x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedProxyDown", alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedProxyDown", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedProxyDown", alertstate="firing", severity="warning", job="znoded", instance="bad", role="proxy"}'
            value: 1
  - name: ZnodedProxyNotServing
    interval: 1m
    input_series:
      - series: 'znoded_proxy_serving{job="znoded", instance="good", role="proxy"}'
        values: '1x6 0 0 1'
      - series: 'znoded_proxy_serving{job="znoded", instance="bad", role="proxy"}'
        values: '1x4 0x4'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedProxyNotServing", alertstate="firing"}
        eval_time: 6m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedProxyNotServing", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedProxyNotServing", alertstate="firing", severity="warning", job="znoded", instance="bad", role="proxy"}'
            value: 1
  - name: ZnodedNoProxyServing
    interval: 1m
    input_series:
      - series: 'znoded_proxy_serving{job="znoded-good", instance="a", role="proxy"}'
        values: '1x9'
      - series: 'up{job="znoded-good", instance="a", role="proxy"}'
        values: '1x9'
      - series: 'znoded_proxy_serving{job="znoded-cells", instance="a", role="proxy", cell="east"}'
        values: '1x9'
      - series: 'znoded_proxy_serving{job="znoded-cells", instance="a", role="proxy", cell="west"}'
        values: '1x4 0x4'
      - series: 'up{job="znoded-gone", instance="a", role="proxy"}'
        values: '1x4 0x4'
      - series: 'up{job="znoded-good", instance="b", role="proxy"}'
        values: '0x9'
      - series: 'znoded_proxy_serving{job="znoded-bad", instance="a", role="proxy"}'
        values: '1x4 0x4'
      - series: 'up{job="znoded-bad", instance="a", role="proxy"}'
        values: '1x9'
      - series: 'up{job="znoded-bad", instance="b", role="proxy"}'
        values: '0x9'
      - series: 'up{job="znoded-no-proxies", instance="member"}'
        values: '0x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedNoProxyServing", alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedNoProxyServing", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedNoProxyServing", alertstate="firing", severity="critical", job="znoded-bad"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedNoProxyServing", alertstate="firing", severity="critical", job="znoded-cells", cell="west"}'
            value: 1
          - labels: 'ALERTS{alertname="ZnodedNoProxyServing", alertstate="firing", severity="critical", job="znoded-gone"}'
            value: 1
  - name: ZnodedProxyLag
    interval: 1m
    input_series:
      - series: 'znoded_proxy_lag_seconds{job="znoded", instance="good", role="proxy"}'
        values: '1x9'
      - series: 'znoded_proxy_lag_seconds{job="znoded", instance="bad", role="proxy"}'
        values: '0x4 1.1x4'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedProxyLag", alertstate="firing"}
        eval_time: 6m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedProxyLag", alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedProxyLag", alertstate="firing", severity="warning", job="znoded", instance="bad", role="proxy"}'
            value: 1
  - name: ZnodedSlowProxiesDropped
    interval: 1m
    input_series:
      - series: 'znoded_feed_slow_drops_total{job="znoded", instance="good"}'
        values: '0x19 1 2x10'
      - series: 'znoded_feed_slow_drops_total{job="znoded", instance="bad"}'
        values: '0x19 1 2 3x10'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedSlowProxiesDropped", alertstate="firing"}
        eval_time: 21m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedSlowProxiesDropped", alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedSlowProxiesDropped", alertstate="firing", severity="warning", job="znoded", instance="bad"}'
            value: 1
  - name: ZnodedMigrationLinkDown
    interval: 1m
    input_series:
      - series: 'znoded_migration_link_up{job="znoded-good", instance="a"}'
        values: '1x4 0 1x3'
      - series: 'znoded_migration_phase{job="znoded-good", instance="a", phase="following"}'
        values: '1x8'
      - series: 'znoded_migration_link_up{job="znoded-good", instance="b"}'
        values: '1x4 0 1x3'
      - series: 'znoded_migration_phase{job="znoded-good", instance="b", phase="following"}'
        values: '1x8'
      - series: 'znoded_migration_link_up{job="znoded-good", instance="c"}'
        values: '0x8'
      - series: 'znoded_migration_phase{job="znoded-good", instance="c", phase="following"}'
        values: '1x8'
      - series: 'znoded_migration_link_up{job="znoded-bad", instance="a"}'
        values: '1x4 0x3'
      - series: 'znoded_migration_phase{job="znoded-bad", instance="a", phase="following"}'
        values: '1x8'
      - series: 'znoded_migration_link_up{job="znoded-bad", instance="b"}'
        values: '1x4 0x3'
      - series: 'znoded_migration_phase{job="znoded-bad", instance="b", phase="following"}'
        values: '1x8'
      - series: 'znoded_migration_link_up{job="znoded-bad", instance="c"}'
        values: '1x8'
      - series: 'znoded_migration_phase{job="znoded-bad", instance="c", phase="following"}'
        values: '1x8'
      - series: 'znoded_migration_link_up{job="znoded-own", instance="a"}'
        values: '0x8'
      - series: 'znoded_migration_phase{job="znoded-own", instance="a", phase="following"}'
        values: '0x8'
      - series: 'znoded_migration_phase{job="znoded-own", instance="a", phase="own"}'
        values: '1x8'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMigrationLinkDown", alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMigrationLinkDown", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMigrationLinkDown", alertstate="firing", severity="critical", job="znoded-bad"}'
            value: 1
  - name: ZnodedMigrationLinkUnstable
    interval: 1m
    input_series:
      - series: 'znoded_migration_links_total{job="znoded-good", instance="a"}'
        values: '1x19 3 5x10'
      - series: 'znoded_migration_links_total{job="znoded-bad", instance="a"}'
        values: '1x19 3 5x10'
      - series: 'znoded_migration_links_total{job="znoded-bad", instance="b"}'
        values: '0x21 2x9'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMigrationLinkUnstable", alertstate="firing"}
        eval_time: 21m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMigrationLinkUnstable", alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMigrationLinkUnstable", alertstate="firing", severity="warning", job="znoded-bad"}'
            value: 1
  - name: ZnodedMigrationLag
    interval: 1m
    input_series:
      - series: 'znoded_migration_lag_txns{job="znoded-good", instance="a"}'
        values: '1000x4 5000 1000x3'
      - series: 'znoded_migration_lag_txns{job="znoded-bad", instance="a"}'
        values: '0x4 1001x3'
      - series: 'znoded_migration_lag_txns{job="znoded-bad", instance="b"}'
        values: '0x8'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMigrationLag", alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMigrationLag", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMigrationLag", alertstate="firing", severity="warning", job="znoded-bad"}'
            value: 1
  - name: ZnodedMigrationFrozen
    interval: 1m
    input_series:
      # A short freeze, and a member that was cut off during it.
      - series: 'znoded_migration_phase{job="znoded-good", instance="a", phase="frozen"}'
        values: '0x3 1 0x3'
      - series: 'znoded_migration_phase{job="znoded-good", instance="b", phase="frozen"}'
        values: '0x3 1 0x3'
      - series: 'znoded_migration_phase{job="znoded-good", instance="c", phase="frozen"}'
        values: '0x3 1x4'
      - series: 'znoded_migration_phase{job="znoded-bad", instance="a", phase="frozen"}'
        values: '0x4 1x3'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMigrationFrozen", alertstate="firing"}
        eval_time: 5m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMigrationFrozen", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMigrationFrozen", alertstate="firing", severity="critical", job="znoded-bad"}'
            value: 1
  - name: ZnodedMigrationDiverged
    interval: 1m
    input_series:
      - series: 'znoded_migration_phase{job="znoded-good", instance="a", phase="following"}'
        values: '1x8'
      - series: 'znoded_migration_phase{job="znoded-good", instance="a", phase="diverged"}'
        values: '0x8'
      - series: 'znoded_migration_phase{job="znoded-bad", instance="a", phase="diverged"}'
        values: '0x4 1x3'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMigrationDiverged", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMigrationDiverged", alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMigrationDiverged", alertstate="firing", severity="critical", job="znoded-bad"}'
            value: 1
  - name: ZnodedMigrationStrayWrites
    interval: 1m
    input_series:
      - series: 'znoded_migration_stray_writes{job="znoded-good", instance="a"}'
        values: '0x8'
      - series: 'znoded_migration_stray_writes{job="znoded-bad", instance="a"}'
        values: '0x4 1x3'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMigrationStrayWrites", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMigrationStrayWrites", alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMigrationStrayWrites", alertstate="firing", severity="critical", job="znoded-bad"}'
            value: 1
  - name: ZnodedMigrationOldPortOpen
    interval: 1m
    input_series:
      - series: 'znoded_migration_old_ports_open{job="znoded-good", instance="a"}'
        values: '0x8'
      - series: 'znoded_migration_old_ports_open{job="znoded-bad", instance="a"}'
        values: '0x4 1x3'
    promql_expr_test:
      - expr: ALERTS{alertname="ZnodedMigrationOldPortOpen", alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertname="ZnodedMigrationOldPortOpen", alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="ZnodedMigrationOldPortOpen", alertstate="firing", severity="critical", job="znoded-bad"}'
            value: 1
