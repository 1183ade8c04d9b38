# For `promtool test rules`. Each test lists all alerts that fire, so it also shows which series must raise none.
# The script `run` checks that every alert has a line here.
rule_files: [../../../deploy/monitoring/alerts.yml]
tests:
  - name: one node is down, or all are; other jobs do not count
    interval: 1m
    input_series:
      - {series: 'up{job="quorate", instance="a"}', values: 1x9 0x9}
      - {series: 'up{job="quorate", instance="b"}', values: 0x19}
      - {series: 'up{job="web", instance="w"}', values: 0x19}
    promql_expr_test:
      - {expr: &firing 'count by (alertname, instance, member) (ALERTS{alertstate="firing"})', eval_time: 2m, exp_samples: []}
      - {expr: *firing, eval_time: 9m, exp_samples: [{labels: '{alertname="QuorateNodeDown", instance="b"}', value: 1}]}
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="QuorateClusterDown"}', value: 1}]}

  - name: the job has another name
    interval: 1m
    input_series:
      - {series: 'up{job="store", instance="a"}', values: 1x19}
    promql_expr_test:
      - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="QuorateNotScraped"}', value: 1}]}

  - name: a node is cut off, and the leader's view counts; then the quorum is lost, which is one alert
    interval: 1m
    input_series:
      - &scraped {series: 'up{job="quorate", instance="a"}', values: 1x1800}
      - {series: 'quorate_is_leader{job="quorate", instance="a"}', values: 1x19 0x19}
      - {series: 'quorate_is_leader{job="quorate", instance="c"}', values: 0x39}
      - {series: 'quorate_has_leader{job="quorate", instance="a"}', values: 1x19 0x19}
      - {series: 'quorate_has_leader{job="quorate", instance="c"}', values: 0x39}
      - {series: 'quorate_ready{job="quorate", instance="a"}', values: 1x19 0x19}
      - {series: 'quorate_ready{job="quorate", instance="c"}', values: 0x39}
      - {series: 'quorate_health{job="quorate", instance="a"}', values: 2x19 3x19}
      - {series: 'quorate_health{job="quorate", instance="c"}', values: 3x39}
      - {series: 'quorate_member_unreachable{job="quorate", instance="a", member="n3"}', values: 1x39}
      - {series: 'quorate_member_unreachable{job="quorate", instance="c", member="n1"}', values: 1x39}
      - {series: 'quorate_writes_failed_total{job="quorate", instance="a"}', values: 0x19 0+60x19}
    promql_expr_test:
      - expr: *firing
        eval_time: 18m
        exp_samples:
          - {labels: '{alertname="QuorateAtRisk"}', value: 1}
          - {labels: '{alertname="QuorateMemberUnreachable", member="n3"}', value: 1}
          - {labels: '{alertname="QuorateNodeNotReady", instance="c"}', value: 1}
      - {expr: *firing, eval_time: 38m, exp_samples: [{labels: '{alertname="QuorateNoQuorum"}', value: 1}]}

  - name: the leader takes no writes
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_is_leader{job="quorate", instance="a"}', values: 1x19}
      - {series: 'quorate_health{job="quorate", instance="a"}', values: 0x9 3x9}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="QuorateRefusesWrites"}', value: 1}]}

  - name: a rolling restart raises nothing; endless restarts, elections and failures do
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_has_leader{job="quorate", instance="a"}', values: 1x59}
      - {series: 'process_start_time_seconds{job="quorate", instance="a"}', values: 1x9 2x19 3+1x29}
      - {series: 'quorate_leader_changes_total{job="quorate", instance="a"}', values: 1x9 2 3 4x17 5+1x29}
      - {series: 'quorate_writes_failed_total{job="quorate", instance="a"}', values: 0x9 5 10 15x17 15+9x29}
      - {series: 'quorate_memory_shortages_total{job="quorate", instance="a", kind="responses"}', values: 0x9 5 10 15x17 15+9x29}
    promql_expr_test:
      - {expr: *firing, eval_time: 21m, exp_samples: []}
      - expr: *firing
        eval_time: 55m
        exp_samples:
          - {labels: '{alertname="QuorateNodeRestarts", instance="a"}', value: 1}
          - {labels: '{alertname="QuorateLeaderChanges"}', value: 1}
          - {labels: '{alertname="QuorateWritesFail"}', value: 1}
          - {labels: '{alertname="QuorateMemoryLimitBinds", instance="a"}', value: 1}

  - name: a mark that several nodes show is one alert
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_member_disk_full{job="quorate", instance="a", member="n1"}', values: 0x19}
      - {series: 'quorate_member_disk_full{job="quorate", instance="a", member="n2"}', values: 1x19}
      - {series: 'quorate_member_disk_full{job="quorate", instance="b", member="n2"}', values: 1x19}
      - {series: 'quorate_member_too_slow{job="quorate", instance="a", member="n1"}', values: 0x19}
      - {series: 'quorate_member_too_slow{job="quorate", instance="a", member="n3"}', values: 1x19}
      - {series: 'quorate_member_state_differs{job="quorate", instance="a", member="n2"}', values: 1x19}
      - {series: 'quorate_member_state_differs{job="quorate", instance="b", member="n1"}', values: 1x19}
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="QuorateDiskFull", member="n2"}', value: 1}
          - {labels: '{alertname="QuorateMemberTooSlow", member="n3"}', value: 1}
          - {labels: '{alertname="QuorateStateDiffers"}', value: 1}

  - name: a short stall of a disk raises nothing; a lasting one is one alert, although several nodes show it
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_member_disk_stalled{job="quorate", instance="a", member="n1"}', values: 0x4 1 0x13}
      - {series: 'quorate_member_disk_stalled{job="quorate", instance="a", member="n2"}', values: 0x9 1x9}
      - {series: 'quorate_member_disk_stalled{job="quorate", instance="b", member="n2"}', values: 0x9 1x9}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 6m, exp_samples: []}
      - expr: *firing
        eval_time: 11m
        exp_samples: [{labels: '{alertname="QuorateDiskStalled", member="n2"}', value: 1}]

  - name: a disk is nearly full, one fills quickly, one slowly, and a node in memory has none
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_disk_free_bytes{job="quorate", instance="a"}', values: 50x39}
      - {series: 'quorate_disk_free_bytes{job="quorate", instance="b"}', values: 390-2x39}
      - {series: 'quorate_disk_free_bytes{job="quorate", instance="c"}', values: 390-0.1x39}
      - {series: 'quorate_disk_free_bytes{job="quorate", instance="d"}', values: 0x39}
      - {series: 'quorate_disk_total_bytes{job="quorate", instance="a"}', values: 1000x39}
      - {series: 'quorate_disk_total_bytes{job="quorate", instance="b"}', values: 1000x39}
      - {series: 'quorate_disk_total_bytes{job="quorate", instance="c"}', values: 1000x39}
      - {series: 'quorate_disk_total_bytes{job="quorate", instance="d"}', values: 0x39}
    promql_expr_test:
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="QuorateDiskFillsUp", instance="a"}', value: 1}
          - {labels: '{alertname="QuorateDiskFillsUp", instance="b"}', value: 1}

  - name: the quota, open files and syncs, first within their limits
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_store_used_bytes{job="quorate", instance="a"}', values: 70x19 90x19}
      - {series: 'quorate_store_quota_bytes{job="quorate", instance="a"}', values: 100x39}
      - {series: 'process_open_fds{job="quorate", instance="a"}', values: 70x19 90x19}
      - {series: 'process_max_fds{job="quorate", instance="a"}', values: 100x39}
      - {series: 'quorate_log_flush_duration_seconds_bucket{job="quorate", instance="a", le="0.256"}', values: 0+100x19 2000+90x19}
      - {series: 'quorate_log_flush_duration_seconds_bucket{job="quorate", instance="a", le="0.512"}', values: 0+100x39}
      - {series: 'quorate_log_flush_duration_seconds_bucket{job="quorate", instance="a", le="+Inf"}', values: 0+100x39}
    promql_expr_test:
      - {expr: *firing, eval_time: 19m, exp_samples: []}
      - expr: *firing
        eval_time: 39m
        exp_samples:
          - {labels: '{alertname="QuorateQuotaFillsUp"}', value: 1}
          - {labels: '{alertname="QuorateFilesRunOut", instance="a"}', value: 1}
          - {labels: '{alertname="QuorateDiskSlow", instance="a"}', value: 1}

  - name: the newest backup of any node counts
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_last_backup_timestamp_seconds{job="quorate", instance="a"}', values: 0x1800}
      - {series: 'quorate_last_backup_timestamp_seconds{job="quorate", instance="b"}', values: 7200x1800}
    promql_expr_test:
      - {expr: *firing, eval_time: 28h, exp_samples: []}
      - {expr: *firing, eval_time: 30h, exp_samples: [{labels: '{alertname="QuorateBackupOld"}', value: 1}]}

  - name: continuous backup replaces the daily one; a long interval and a node without a leader are no lag
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_last_backup_timestamp_seconds{job="quorate", instance="a"}', values: 0x1800}
      - {series: 'quorate_has_leader{job="quorate", instance="a"}', values: 1x1800}
      - {series: 'quorate_backup_interval_seconds{job="quorate", instance="a"}', values: 3600x1800}
      - {series: 'quorate_backup_lag_seconds{job="quorate", instance="a"}', values: 3700x1800}
      - {series: 'quorate_has_leader{job="quorate", instance="b"}', values: 0x1800}
      - {series: 'quorate_backup_interval_seconds{job="quorate", instance="b"}', values: 3600x1800}
      - {series: 'quorate_backup_lag_seconds{job="quorate", instance="b"}', values: 0+60x1800}
    promql_expr_test:
      - {expr: *firing, eval_time: 30h, exp_samples: []}

  - name: the bucket is down for 80 minutes, which leaves a gap
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_has_leader{job="quorate", instance="a"}', values: 1x180}
      - {series: 'quorate_backup_interval_seconds{job="quorate", instance="a"}', values: 10x180}
      - {series: 'quorate_backup_lag_seconds{job="quorate", instance="a"}', values: 0+60x80 5x99}
      - {series: 'quorate_backup_failures_total{job="quorate", instance="a"}', values: 0+12x80 960x99}
      - {series: 'quorate_backup_gaps_total{job="quorate", instance="a"}', values: 0x80 1x99}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m, exp_samples: []}
      - {expr: *firing, eval_time: 17m, exp_samples: [{labels: '{alertname="QuorateBackupLags"}', value: 1}]}
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="QuorateBackupLags"}', value: 1}
          - {labels: '{alertname="QuorateBackupFails"}', value: 1}
      - {expr: *firing, eval_time: 100m, exp_samples: [{labels: '{alertname="QuorateBackupGap"}', value: 1}]}
      - {expr: *firing, eval_time: 150m, exp_samples: []}

  - name: a node leaves a gap before its first scrape
    interval: 1m
    input_series:
      - *scraped
      - {series: 'process_start_time_seconds{job="quorate", instance="a"}', values: 0x70}
      - {series: 'quorate_backup_gaps_total{job="quorate", instance="a"}', values: 1x70}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="QuorateBackupGap"}', value: 1}]}
      - {expr: *firing, eval_time: 65m, exp_samples: []}

  - name: one node repairs a value at once, and another cannot repair its WAL
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_corrupt_values{job="quorate", instance="a"}', values: 0x4 1 0x94}
      - {series: 'quorate_log_corrupt{job="quorate", instance="a"}', values: 0x99}
      - {series: 'quorate_values_repaired_total{job="quorate", instance="a"}', values: 0x5 1x93}
      - {series: 'quorate_log_repairs_total{job="quorate", instance="a"}', values: 0x99}
      - {series: 'quorate_corrupt_values{job="quorate", instance="b"}', values: 0x99}
      - {series: 'quorate_log_corrupt{job="quorate", instance="b"}', values: 0x69 1x29}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - {expr: *firing, eval_time: 30m, exp_samples: [{labels: '{alertname="QuorateCorruptionRepaired", instance="a"}', value: 1}]}
      - {expr: *firing, eval_time: 80m, exp_samples: [{labels: '{alertname="QuorateCorruptionRemains", instance="b"}', value: 1}]}

  - name: certificates have 15 days, 13 days, 2 days and nothing left
    interval: 1m
    input_series:
      - *scraped
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="a", kind="peer"}', values: 1296000x19}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="b", kind="peer"}', values: 1123200x19}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="c", kind="client"}', values: 172800x19}
      - {series: 'quorate_certificate_expiry_timestamp_seconds{job="quorate", instance="d", kind="peer-ca"}', values: 0x19}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="QuorateCertificateExpires", instance="b"}', value: 1}
          - {labels: '{alertname="QuorateCertificateExpiresNow", instance="c"}', value: 1}
          - {labels: '{alertname="QuorateCertificateExpiresNow", instance="d"}', value: 1}
