# Unit tests of rules.yml for promtool. Each test lists all the alerts that must be firing.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  - name: a healthy member with a learner and no quota raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_cluster_failure_tolerance{job="etcd", instance="a"}', values: 0+0x40}
      - {series: 'oxetcd_member_state{job="etcd", instance="a", member_id="1", state="leader"}', values: 1+0x40}
      - {series: 'oxetcd_member_state{job="etcd", instance="a", member_id="2", state="in_sync"}', values: 1+0x40}
      - {series: 'oxetcd_member_promotable{job="etcd", instance="a", member_id="2"}', values: 0+0x40}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="a"}', values: 900+0x40}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="a"}', values: 0+0x40}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="a", server_id="1", alarm_type="NOSPACE"}', values: 0+0x40}
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_type="unary", grpc_code="NotFound"}', values: 0+60x40}
      - {series: 'etcd_server_healthchecks_total{job="etcd", instance="a", name="non_learner", status="error"}', values: 0+6x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="0.064"}', values: 0+100x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="1.024"}', values: 0+100x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="+Inf"}', values: 0+100x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []

  - name: a short election raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: 1+0x39 0}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="a"}', values: 1+0x35 2+0x4}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples: []

  - name: one of three members is down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'up{job="etcd", instance="c"}', values: 0+0x40}
      - {series: 'oxetcd_cluster_failure_tolerance{job="etcd", instance="a"}', values: 0+0x40}
      - {series: 'oxetcd_member_state{job="etcd", instance="a", member_id="1", state="leader"}', values: 1+0x40}
      - {series: 'oxetcd_member_state{job="etcd", instance="a", member_id="2", state="in_sync"}', values: 1+0x40}
      - {series: 'oxetcd_member_state{job="etcd", instance="a", member_id="3", state="silent"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdMemberDown"}', value: 1}
          - {labels: '{alertname="EtcdNoFailureTolerance"}', value: 1}
          - {labels: '{alertname="EtcdMemberNotInSync"}', value: 1}

  - name: the only member is down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdClusterDown"}', value: 1}
          - {labels: '{alertname="EtcdMemberDown"}', value: 1}

  - name: the cluster cannot keep a leader
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: 0+0x40}
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="a"}', values: 0+1x40}
      - {series: 'etcd_server_proposals_failed_total{job="etcd", instance="a"}', values: 0+5x40}
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_type="unary", grpc_code="OK"}', values: 0+90x40}
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_type="unary", grpc_code="Unavailable"}', values: 0+10x40}
      - {series: 'etcd_server_healthchecks_total{job="etcd", instance="a", name="linearizable_read", status="error"}', values: 0+6x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdNoLeader"}', value: 1}
          - {labels: '{alertname="EtcdFrequentLeaderChanges"}', value: 1}
          - {labels: '{alertname="EtcdProposalsFailing"}', value: 1}
          - {labels: '{alertname="EtcdRequestsFailing"}', value: 1}
          - {labels: '{alertname="EtcdHealthCheckFailing"}', value: 1}

  - name: the backend and the disk are full and slow
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="a"}', values: 900+0x40}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="a"}', values: 1000+0x40}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="a", server_id="1", alarm_type="NOSPACE"}', values: 1+0x40}
      - {series: 'oxetcd_disk_free_bytes{job="etcd", instance="a", of="log"}', values: 1000+0x40}
      - {series: 'oxetcd_disk_free_bytes{job="etcd", instance="a", of="store"}', values: 1000+0x40}
      - {series: 'oxetcd_disk_stalled_seconds{job="etcd", instance="a", of="log"}', values: 8+0x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="0.064"}', values: 0+90x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="1.024"}', values: 0+100x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="+Inf"}', values: 0+100x40}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="a", le="0.064"}', values: 0+90x40}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="a", le="1.024"}', values: 0+100x40}
      - {series: 'etcd_disk_backend_commit_duration_seconds_bucket{job="etcd", instance="a", le="+Inf"}', values: 0+100x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdAlarmActive"}', value: 1}
          - {labels: '{alertname="EtcdQuotaNearlyFull"}', value: 1}
          - {labels: '{alertname="EtcdDiskSpaceLow"}', value: 1}
          - {labels: '{alertname="EtcdDiskStalled"}', value: 1}
          - {labels: '{alertname="EtcdSlowWALSync"}', value: 1}
          - {labels: '{alertname="EtcdSlowBackendCommit"}', value: 1}

  - name: one prefix is nearly full on two members, and one audit log fails
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_prefix_quota_used_bytes{job="etcd", instance="a", prefix="/e/"}', values: 900+0x40}
      - {series: 'oxetcd_prefix_quota_bytes{job="etcd", instance="a", prefix="/e/"}', values: 1000+0x40}
      - {series: 'oxetcd_prefix_quota_used_bytes{job="etcd", instance="b", prefix="/e/"}', values: 900+0x40}
      - {series: 'oxetcd_prefix_quota_bytes{job="etcd", instance="b", prefix="/e/"}', values: 1000+0x40}
      - {series: 'oxetcd_prefix_quota_used_bytes{job="etcd", instance="a", prefix="/unlimited/"}', values: 900+0x40}
      - {series: 'oxetcd_prefix_quota_bytes{job="etcd", instance="a", prefix="/unlimited/"}', values: 0+0x40}
      - {series: 'oxetcd_store_compaction_waiting_seconds{job="etcd", instance="a"}', values: 0+60x40}
      - {series: 'oxetcd_store_compaction_waiting_seconds{job="etcd", instance="b"}', values: 30+0x40}
      - {series: 'oxetcd_audit_failing{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_audit_dropped_records_total{job="etcd", instance="a"}', values: 0+5x40}
      - {series: 'oxetcd_audit_failing{job="etcd", instance="b"}', values: 0+0x40}
      - {series: 'oxetcd_client_recent_refusals{job="etcd", instance="a", client="cert:apiserver", limit="memory"}', values: 1+0x40}
      - {series: 'oxetcd_client_recent_refusals{job="etcd", instance="a", client="addr:10.0.0.1", limit="stricter-token"}', values: 9+0x40}
      - {series: 'oxetcd_client_recent_refusals{job="etcd", instance="a", client="addr:10.0.0.1", limit="stricter-login"}', values: 1+0x40}
      - {series: 'oxetcd_client_recent_refusals{job="etcd", instance="a", client="addr:10.0.0.2", limit="stricter-login"}', values: 3+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdPrefixQuotaNearlyFull"}', value: 1}
          - {labels: '{alertname="EtcdCompactionWaiting"}', value: 1}
          - {labels: '{alertname="EtcdAuditLogFailing"}', value: 1}
          - {labels: '{alertname="EtcdRequestsRefused"}', value: 2}

  - name: the backup fails, and only the leader's lag counts
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'etcd_server_is_leader{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'etcd_server_is_leader{job="etcd", instance="b"}', values: 0+0x40}
      - {series: 'oxetcd_backup_lag_seconds{job="etcd", instance="a"}', values: 600+0x40}
      - {series: 'oxetcd_backup_lag_seconds{job="etcd", instance="b"}', values: 600+0x40}
      - {series: 'oxetcd_backup_problem{job="etcd", instance="a", problem="conflict"}', values: 1+0x40}
      - {series: 'oxetcd_backup_problem{job="etcd", instance="a", problem="delete"}', values: 0+0x40}
      - {series: 'oxetcd_backup_is_shipping{job="etcd", instance="a"}', values: 0+0x40}
      - {series: 'oxetcd_backup_verify_failed{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_backup_base_time_seconds{job="etcd", instance="a"}', values: 0+0x40}
      - {series: 'oxetcd_backup_failures_total{job="etcd", instance="a"}', values: 0+1x40}
      - {series: 'oxetcd_backup_checked_age_seconds{job="etcd", instance="a"}', values: 200000+0x40}
      - {series: 'oxetcd_backup_lost_total{job="etcd", instance="a"}', values: 0+0x20 1+0x19}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdBackupUnhealthy"}', value: 1}
          - {labels: '{alertname="EtcdBackupConflict"}', value: 1}
          - {labels: '{alertname="EtcdBackupNotRunning"}', value: 1}
          - {labels: '{alertname="EtcdBackupLagging"}', value: 1}
          - {labels: '{alertname="EtcdBackupMissing"}', value: 1}
          - {labels: '{alertname="EtcdBackupRequestsFailing"}', value: 1}
          - {labels: '{alertname="EtcdBackupVerificationFailed"}', value: 1}
          - {labels: '{alertname="EtcdBackupVerificationOverdue"}', value: 1}
          - {labels: '{alertname="EtcdBackupObjectsLost"}', value: 1}

  - name: a client's certificate is only a warning
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_certificate_days_left{job="etcd", instance="a", kind="client"}', values: 3+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdCertificateExpiring"}', value: 1}

  - name: the member's certificate and file descriptors run out
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_certificate_days_left{job="etcd", instance="a", kind="own"}', values: 3+0x40}
      - {series: 'process_open_fds{job="etcd", instance="a"}', values: 900+0x40}
      - {series: 'process_max_fds{job="etcd", instance="a"}', values: 1024+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdCertificateExpiring"}', value: 1}
          - {labels: '{alertname="EtcdCertificateExpiryImminent"}', value: 1}
          - {labels: '{alertname="EtcdFileDescriptorsLow"}', value: 1}

  - name: no member was ever discovered
    interval: 1m
    input_series: []
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdNoTargets"}', value: 1}

  - name: the only member waits
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_member_waiting{job="etcd", instance="a"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdClusterDown"}', value: 1}
          - {labels: '{alertname="EtcdMemberWaiting"}', value: 1}

  - name: one member waits while another serves
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'up{job="etcd", instance="b"}', values: 1+0x40}
      - {series: 'oxetcd_member_waiting{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_member_waiting{job="etcd", instance="b"}', values: 0+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdMemberWaiting"}', value: 1}

  - name: a copy runs under the same job
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'etcd_server_is_leader{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'etcd_server_is_leader{job="etcd", instance="b"}', values: 1+0x40}
      - {series: 'oxetcd_forked_peers{job="etcd", instance="a"}', values: 1+0x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdMultipleClusters"}', value: 1}
          - {labels: '{alertname="EtcdClusterForked"}', value: 1}

  - name: a running member refuses requests
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_disk_full{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_store_corrupt{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_client_memory_refusals_total{job="etcd", instance="a", reason="exhausted"}', values: 0+5x40}
      - {series: 'oxetcd_audit_failing{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_audit_rejections_total{job="etcd", instance="a"}', values: 0+5x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdDiskFull"}', value: 1}
          - {labels: '{alertname="EtcdBackendCorrupt"}', value: 1}
          - {labels: '{alertname="EtcdMemoryExhausted"}', value: 1}
          - {labels: '{alertname="EtcdAuditLogFailing"}', value: 1}
          - {labels: '{alertname="EtcdAuditLogRejecting"}', value: 1}

  - name: links are slow at times
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_cut_off{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_leader_slow{job="etcd", instance="b"}', values: 0+0x32 1 0 1 0 1 0 1 0}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="ok"}', values: 0+80x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="slow"}', values: 0+20x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdMemberCutOff"}', value: 1}
          - {labels: '{alertname="EtcdLeaderSlow"}', value: 1}
          - {labels: '{alertname="EtcdRequestsSlow"}', value: 1}

  - name: a few writes fail among many reads
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="reads", result="ok"}', values: 0+9000x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="ok"}', values: 0+5x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="failed"}', values: 0+5x40}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdRequestsTimingOut"}', value: 1}
          - {labels: '{alertname="EtcdRequestsSlow"}', value: 1}

  - name: there is one write in eight minutes, and it fails
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="ok"}', values: 0+0x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="failed"}', values: 0+0x3 1+0x7 2+0x7 3+0x7 4+0x7 5+0x7}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdRequestsTimingOut"}', value: 1}

  - name: a short disturbance raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="ok"}', values: 0+5x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="failed"}', values: 0+0x19 500+0x20}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="slow"}', values: 0+0x19 500+0x20}
      - {series: 'oxetcd_client_memory_refusals_total{job="etcd", instance="a", reason="exhausted"}', values: 0+0x19 500+0x20}
      - {series: 'etcd_server_is_leader{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'etcd_server_is_leader{job="etcd", instance="b"}', values: 0+0x19 1 0+0x19}
      - {series: 'oxetcd_cut_off{job="etcd", instance="a"}', values: 0+0x19 1 0+0x19}
      - {series: 'oxetcd_leader_slow{job="etcd", instance="a"}', values: 0+0x19 1 0+0x19}
      - {series: 'oxetcd_member_waiting{job="etcd", instance="a"}', values: 0+0x19 1 0+0x19}
      - {series: 'oxetcd_disk_full{job="etcd", instance="a"}', values: 0+0x19 1 0+0x19}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples: []

  - name: an impatient client raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="ok"}', values: 0+5x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="failed"}', values: 0+0x40}
      - {series: 'etcd_server_proposals_failed_total{job="etcd", instance="a"}', values: 0+60x40}
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_type="unary", grpc_code="DeadlineExceeded"}', values: 0+60x40}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples: []

  - name: every write misses a short deadline
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="ok"}', values: 0+0x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="failed"}', values: 0+0x40}
      - {series: 'etcd_server_proposals_failed_total{job="etcd", instance="a"}', values: 0+60x40}
      - {series: 'grpc_server_handled_total{job="etcd", instance="a", grpc_type="unary", grpc_code="DeadlineExceeded"}', values: 0+60x40}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="EtcdProposalsFailing"}', value: 1}
          - {labels: '{alertname="EtcdRequestsFailing"}', value: 1}

  - name: one burst of failures on an idle member raises no alert
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="ok"}', values: 0+0x40}
      - {series: 'oxetcd_request_outcomes_total{job="etcd", instance="a", kind="writes", result="failed"}', values: 0+0x4 3+0x35}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples: []

  - name: a lasting condition raises an alert of its level, whatever its code
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_conditions{job="etcd", instance="a", code="disk-full", level="critical"}', values: 1+0x9 stale}
      - {series: 'oxetcd_conditions{job="etcd", instance="a", code="from-a-later-release", level="warning"}', values: 1 2+0x8 stale}
    alert_rule_test:
      - alertname: EtcdMemberCriticalCondition
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: etcd, instance: a, code: disk-full, level: critical, severity: critical}
            exp_annotations:
              summary: "a has the condition disk-full. Run `etcdctl doctor` for the evidence and the remedy."
              runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#conditions"
      - alertname: EtcdMemberCondition
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: etcd, instance: a, code: from-a-later-release, level: warning, severity: warning}
            exp_annotations:
              summary: "a has the condition from-a-later-release. Run `etcdctl doctor` for the evidence and the remedy."
              runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#conditions"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: a note and a brief condition raise no alert
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1+0x40}
      - {series: 'oxetcd_conditions{job="etcd", instance="a", code="setting-ignored", level="note"}', values: 1+0x40}
      - {series: 'oxetcd_conditions{job="etcd", instance="a", code="cut-off", level="critical"}', values: 1+0x3 stale}
    promql_expr_test:
      - expr: count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples: []
