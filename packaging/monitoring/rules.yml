# Prometheus alerting rules for oxetcd. This page explains each alert and what to do:
# /usr/share/doc/oxetcd/docs/operate/monitoring.md
#
# The rules assume one scrape job per cluster, with "etcd" in its name.
groups:
  - name: oxetcd-conditions
    rules:
      - alert: EtcdMemberCondition
        # This has no list of codes, so it also covers the conditions that a later release adds.
        expr: oxetcd_conditions{job=~".*etcd.*", level="warning"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has the condition {{ $labels.code }}. Run `etcdctl doctor` for the evidence and the remedy."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#conditions"
      - alert: EtcdMemberCriticalCondition
        # kube-prometheus mutes warnings while a critical alert of the same name fires.
        expr: oxetcd_conditions{job=~".*etcd.*", level="critical"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has the condition {{ $labels.code }}. Run `etcdctl doctor` for the evidence and the remedy."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#conditions"

  - name: oxetcd-availability
    rules:
      - alert: EtcdClusterDown
        expr: |
          count by (job) (up{job=~".*etcd.*"})
          unless on (job) (up == 1 unless on (job, instance) oxetcd_member_waiting == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Every member of {{ $labels.job }} is waiting or cannot be scraped."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md"

      - alert: EtcdNoTargets
        expr: absent(up{job=~".*etcd.*"})
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus has no etcd member to scrape."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#availability"

      - alert: EtcdMultipleClusters
        expr: sum by (job) (etcd_server_is_leader{job=~".*etcd.*"}) > 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has several leaders, so its members form separate clusters."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#availability"

      - alert: EtcdClusterForked
        expr: max by (job) (oxetcd_forked_peers{job=~".*etcd.*"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Another cluster runs under the cluster ID of {{ $labels.job }}."
          runbook: "/usr/share/doc/oxetcd/docs/operate/refusals.md"

      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job=~".*etcd.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no leader and cannot serve writes or linearizable reads."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-cluster-has-no-leader"

      - alert: EtcdMemberDown
        expr: up{job=~".*etcd.*"} == 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#availability"

      - alert: EtcdMemberWaiting
        expr: oxetcd_member_waiting{job=~".*etcd.*"} == 1
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is running, but does not accept clients."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#a-member-does-not-start-or-join"

      - alert: EtcdMemberCutOff
        expr: avg_over_time(oxetcd_cut_off{job=~".*etcd.*"}[2m]) > 0.25
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not receive the leader's messages."
          runbook: "/usr/share/doc/oxetcd/docs/operate/slow-members.md"

      - alert: EtcdLeaderSlow
        expr: max by (job) (avg_over_time(oxetcd_leader_slow{job=~".*etcd.*"}[2m])) > 0.25
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "The leader of {{ $labels.job }} is slow to reach its followers."
          runbook: "/usr/share/doc/oxetcd/docs/operate/slow-members.md"

      - alert: EtcdNoFailureTolerance
        expr: |
          oxetcd_cluster_failure_tolerance{job=~".*etcd.*"} == 0
          and on (job, instance)
          count by (job, instance) (
            oxetcd_member_state unless on (job, instance, member_id) oxetcd_member_promotable
          ) > 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} loses quorum if one more member fails."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#availability"

      - alert: EtcdMemberNotInSync
        expr: count by (job, member_id) (oxetcd_member_state{job=~".*etcd.*", state!~"leader|in_sync"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.member_id }} of {{ $labels.job }} is not in sync with the leader."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#availability"

      - alert: EtcdFrequentLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m])) > 3
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The leader of {{ $labels.job }} changes frequently."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#availability"

      - alert: EtcdRequestsTimingOut
        # A single burst leaves the short window before the alert fires. The long one is for rare requests,
        # and needs failures in both its recent and its earlier part.
        expr: |
          sum by (job, instance, kind) (rate(oxetcd_request_outcomes_total{job=~".*etcd.*", result="failed"}[2m]))
            / sum by (job, instance, kind) (rate(oxetcd_request_outcomes_total[2m])) > 0.05
          or
          sum by (job, instance, kind) (increase(oxetcd_request_outcomes_total{job=~".*etcd.*", result="failed"}[30m])) >= 3
            and on (job, instance, kind) increase(oxetcd_request_outcomes_total{result="failed"}[12m]) > 0
            and on (job, instance, kind) increase(oxetcd_request_outcomes_total{result="failed"}[15m] offset 15m) > 0
            unless on (job, instance, kind) increase(oxetcd_request_outcomes_total{result!="failed"}[30m]) > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "More than 5% of the {{ $labels.kind }} through {{ $labels.instance }} time out or are refused for overload."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-cluster-is-slow"

      - alert: EtcdRequestsSlow
        expr: |
          sum by (job, instance, kind) (rate(oxetcd_request_outcomes_total{job=~".*etcd.*", result!="ok"}[5m]))
            / sum by (job, instance, kind) (rate(oxetcd_request_outcomes_total[5m])) > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 5% of the {{ $labels.kind }} through {{ $labels.instance }} take over a second, or fail."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-cluster-is-slow"

      - alert: EtcdProposalsFailing
        # etcd's counter includes the writes that an impatient client cancels. They matter if no others succeed.
        expr: |
          rate(etcd_server_proposals_failed_total{job=~".*etcd.*"}[5m]) > 0
          unless on (job, instance) (
            rate(oxetcd_request_outcomes_total{kind="writes", result="failed"}[5m]) == 0
            and on (job, instance) rate(oxetcd_request_outcomes_total{kind="writes", result="ok"}[5m]) > 0
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Writes through {{ $labels.instance }} are timing out."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#availability"

      - alert: EtcdRequestsFailing
        expr: |
          sum by (job, instance) (
            rate(grpc_server_handled_total{job=~".*etcd.*", grpc_type="unary",
              grpc_code=~"Unknown|Internal|Unavailable|DataLoss|ResourceExhausted"}[5m])
            or
            rate(grpc_server_handled_total{job=~".*etcd.*", grpc_type="unary", grpc_code="DeadlineExceeded"}[5m])
              and on (job, instance) rate(etcd_server_proposals_failed_total[5m]) > 0
              unless on (job, instance) rate(oxetcd_request_outcomes_total{kind="writes", result="ok"}[5m]) > 0
          )
          /
          sum by (job, instance) (rate(grpc_server_handled_total{job=~".*etcd.*", grpc_type="unary"}[5m]))
          > 0.05
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "More than 5% of the requests to {{ $labels.instance }} fail."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#availability"

      - alert: EtcdHealthCheckFailing
        expr: rate(etcd_server_healthchecks_total{job=~".*etcd.*", status="error", name!="non_learner"}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.name }} check of {{ $labels.instance }} is failing."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md"

  - name: oxetcd-storage
    rules:
      - alert: EtcdAlarmActive
        expr: max by (job, server_id, alarm_type) (etcd_debugging_server_alarms{job=~".*etcd.*"}) == 1
        labels:
          severity: critical
        annotations:
          summary: "Member {{ $labels.server_id }} of {{ $labels.job }} has a {{ $labels.alarm_type }} alarm."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md"

      - alert: EtcdDiskFull
        expr: max_over_time(oxetcd_disk_full{job=~".*etcd.*"}[2m]) == 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects puts because its disk is full."
          runbook: "/usr/share/doc/oxetcd/docs/operate/disks.md#full-disks"

      - alert: EtcdBackendCorrupt
        expr: oxetcd_store_corrupt{job=~".*etcd.*"} == 1
        labels:
          severity: critical
        annotations:
          summary: "The backend of {{ $labels.instance }} has corrupt rows, which cannot be read."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#one-member-is-corrupt"

      - alert: EtcdQuotaNearlyFull
        expr: etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"} / (etcd_server_quota_backend_bytes > 0) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The backend of {{ $labels.instance }} uses more than 80% of its quota."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

      - alert: EtcdPrefixQuotaNearlyFull
        expr: max by (job, prefix) (oxetcd_prefix_quota_used_bytes{job=~".*etcd.*"} / (oxetcd_prefix_quota_bytes > 0)) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The prefix {{ $labels.prefix }} uses more than 80% of its quota."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

      - alert: EtcdCompactionWaiting
        expr: oxetcd_store_compaction_waiting_seconds{job=~".*etcd.*"} > 600
        labels:
          severity: warning
        annotations:
          summary: "A slow reader or watcher has delayed a compaction on {{ $labels.instance }} for more than 10 minutes."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

      - alert: EtcdRequestsRefused
        # A client of the old etcd may log in after its first refusal, or after its token has expired.
        expr: >-
          oxetcd_client_recent_refusals{job=~".*etcd.*", limit!~"stricter-.*"} > 0
          or oxetcd_client_recent_refusals{job=~".*etcd.*", limit!="stricter-token"} >= 3
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has refused requests of {{ $labels.client }} because of the limit {{ $labels.limit }}."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

      - alert: EtcdMemoryExhausted
        expr: rate(oxetcd_client_memory_refusals_total{job=~".*etcd.*", reason="exhausted"}[2m]) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} keeps refusing requests because its memory budget is exhausted."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#a-member-is-out-of-memory"

      - alert: EtcdAuditLogRejecting
        expr: increase(oxetcd_audit_rejections_total{job=~".*etcd.*"}[10m]) > 0 and on (job, instance) oxetcd_audit_failing == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} rejects requests because it cannot write its audit log."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

      - alert: EtcdAuditLogFailing
        expr: oxetcd_audit_failing{job=~".*etcd.*"} == 1 or increase(oxetcd_audit_dropped_records_total{job=~".*etcd.*"}[10m]) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log, or has dropped records."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

      - alert: EtcdDiskSpaceLow
        expr: min by (job, instance) (oxetcd_disk_free_bytes{job=~".*etcd.*"}) < 2^30
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has less than 1 GiB of free disk space."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

      - alert: EtcdDiskStalled
        expr: max by (job, instance) (oxetcd_disk_stalled_seconds{job=~".*etcd.*"}) > 5
        labels:
          severity: critical
        annotations:
          summary: "A disk write on {{ $labels.instance }} has stalled for more than 5 seconds."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

      - alert: EtcdSlowWALSync
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile of WAL sync latency on {{ $labels.instance }} is above 100 ms."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

      - alert: EtcdSlowBackendCommit
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*etcd.*"}[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile of backend commit latency on {{ $labels.instance }} is above 500 ms."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#storage"

  - name: oxetcd-backup
    rules:
      - alert: EtcdBackupUnhealthy
        expr: max by (job, problem) (oxetcd_backup_problem{job=~".*etcd.*"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The backup of {{ $labels.job }} has the problem {{ $labels.problem }}."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-backup-is-not-healthy"

      - alert: EtcdBackupConflict
        expr: max by (job) (oxetcd_backup_problem{job=~".*etcd.*", problem="conflict"}) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has lost its data, or shares its backup URL with another cluster."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-backup-is-not-healthy"

      - alert: EtcdBackupNotRunning
        expr: sum by (job) (oxetcd_backup_is_shipping{job=~".*etcd.*"}) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "No member of {{ $labels.job }} is uploading the backup."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-backup-is-not-healthy"

      - alert: EtcdBackupMissing
        expr: max by (job) (oxetcd_backup_base_time_seconds{job=~".*etcd.*"}) == 0
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no full backup, so nothing can be restored."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-backup-is-not-healthy"

      - alert: EtcdBackupRequestsFailing
        expr: increase(oxetcd_backup_failures_total{job=~".*etcd.*"}[10m]) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Requests from {{ $labels.instance }} to the backup storage keep failing."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-backup-is-not-healthy"

      - alert: EtcdBackupLagging
        expr: oxetcd_backup_lag_seconds{job=~".*etcd.*"} > 300 and on (job, instance) etcd_server_is_leader == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The backup of {{ $labels.job }} is more than 5 minutes behind."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-backup-is-not-healthy"

      - alert: EtcdBackupVerificationFailed
        expr: oxetcd_backup_verify_failed{job=~".*etcd.*"} == 1
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} failed to verify the backup."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-backup-is-not-healthy"

      - alert: EtcdBackupVerificationOverdue
        expr: min by (job) (oxetcd_backup_checked_age_seconds{job=~".*etcd.*"}) > 2 * 86400
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The backup of {{ $labels.job }} has not been verified for 2 days."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-backup-is-not-healthy"

      - alert: EtcdBackupObjectsLost
        expr: increase(oxetcd_backup_lost_total{job=~".*etcd.*"}[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Objects that {{ $labels.instance }} uploaded are missing from the backup storage."
          runbook: "/usr/share/doc/oxetcd/docs/operate/emergency.md#the-backup-is-not-healthy"

  - name: oxetcd-resources
    rules:
      - alert: EtcdCertificateExpiring
        expr: oxetcd_certificate_days_left{job=~".*etcd.*"} < 30
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.kind }} certificate {{ $labels.common_name }} on {{ $labels.instance }} expires within 30 days."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#certificates-and-resources"

      - alert: EtcdCertificateExpiryImminent
        expr: oxetcd_certificate_days_left{job=~".*etcd.*", kind="own"} < 7
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The certificate {{ $labels.file }} of {{ $labels.instance }} expires within 7 days."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#certificates-and-resources"

      - alert: EtcdFileDescriptorsLow
        expr: process_open_fds{job=~".*etcd.*"} / process_max_fds > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses more than 80% of its file descriptors."
          runbook: "/usr/share/doc/oxetcd/docs/operate/monitoring.md#certificates-and-resources"
