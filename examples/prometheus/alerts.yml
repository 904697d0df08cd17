# Alerts for Prometheus. Those with etcd's names have the meaning of etcd's own rules (contrib/mixin), and those that begin
# with `etcdpy` are for values that only etcdpy has. Each job with `etcd` in its name is one cluster.
#
# `critical` means that clients get errors, or will soon. docs/run/monitoring.md says what to do.

groups:
  - name: etcd
    rules:
      - alert: etcdMembersDown
        expr: sum without (instance) (up{job=~".*etcd.*"} == bool 0) > 0
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: Members of the cluster are down.
          description: 'Cluster "{{ $labels.job }}": {{ $value }} members are down.'

      - alert: etcdInsufficientMembers
        expr: >-
          sum without (instance) (up{job=~".*etcd.*"} == bool 1)
          < (count without (instance) (up{job=~".*etcd.*"}) + 1) / 2
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: The cluster has lost its majority, and accepts no writes.
          description: 'Cluster "{{ $labels.job }}": only {{ $value }} members are running.'

      - alert: etcdNoLeader
        expr: etcd_server_has_leader{job=~".*etcd.*"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A member has no leader, and accepts no writes.
          description: 'Cluster "{{ $labels.job }}": member {{ $labels.instance }} has no leader.'

      - alert: etcdHighNumberOfLeaderChanges
        expr: max without (instance) (increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m])) >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The leader changes often.
          description: >-
            Cluster "{{ $labels.job }}": {{ $value | humanize }} new leaders in 15 minutes. The reason is a slow disk, a busy
            processor or a bad network.

      - alert: etcdHighNumberOfFailedHTTPRequests
        expr: >-
          sum without (method, code) (rate(etcd_http_failed_total{job=~".*etcd.*", code=~"5.."}[5m]))
          / sum without (method) (rate(etcd_http_received_total{job=~".*etcd.*"}[5m])) > 0.01
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Many requests for keys fail.
          description: >-
            Cluster "{{ $labels.job }}": {{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail with
            status 5xx.

      # A call that waits for other clients, such as a watch, also reaches its deadline in a healthy cluster.
      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: >-
          sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job=~".*etcd.*",
          grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m])
          unless rate(grpc_server_handled_total{grpc_code="DeadlineExceeded", grpc_method=~"Watch|Observe|Lock|Campaign"}[5m]))
          / sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{job=~".*etcd.*"}[5m])) > 0.01
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Many v3 requests fail.
          description: >-
            Cluster "{{ $labels.job }}": {{ $value | humanizePercentage }} of the calls of {{ $labels.grpc_method }} on
            {{ $labels.instance }} fail.

      - alert: etcdGRPCRequestsSlow
        expr: >-
          histogram_quantile(0.99, sum without (grpc_type) (rate(grpc_server_handling_seconds_bucket{job=~".*etcd.*",
          grpc_service=~"etcdserverpb.(KV|Lease)", grpc_method!="Compact"}[5m]))) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: v3 requests are slow.
          description: >-
            Cluster "{{ $labels.job }}": the p99 latency of {{ $labels.grpc_method }} on {{ $labels.instance }} is
            {{ $value | humanizeDuration }}.

      - alert: etcdHTTPRequestsSlow
        expr: >-
          histogram_quantile(0.99, sum without (method)
          (rate(etcd_http_successful_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Requests for keys are slow.
          description: >-
            Cluster "{{ $labels.job }}": 1 of 100 requests to {{ $labels.instance }} takes longer than
            {{ $value | humanizeDuration }}.

      - alert: etcdMemberCommunicationSlow
        expr: >-
          histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*etcd.*"}[5m])) > 0.15
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The network between members is slow.
          description: >-
            Cluster "{{ $labels.job }}": a round trip from {{ $labels.instance }} to member {{ $labels.To }} takes
            {{ $value | humanizeDuration }}.

      - alert: etcdHighNumberOfFailedProposals
        expr: rate(etcd_server_proposals_failed_total{job=~".*etcd.*"}[15m]) > 5
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Many writes get no result in time.
          description: 'Cluster "{{ $labels.job }}": {{ $value | humanize }} writes per second fail on {{ $labels.instance }}.'

      - alert: etcdHighFsyncDurations
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A member's disk is slow.
          description: >-
            Cluster "{{ $labels.job }}": 1 of 100 fsyncs on {{ $labels.instance }} takes longer than
            {{ $value | humanizeDuration }}.

      - alert: etcdHighFsyncDurations
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m])) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: A member's disk is very slow.
          description: >-
            Cluster "{{ $labels.job }}": 1 of 100 fsyncs on {{ $labels.instance }} takes longer than
            {{ $value | humanizeDuration }}.

      - alert: etcdpyDiskSlow
        expr: etcdpy_disk_slow{job=~".*etcd.*"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A member's disk is constantly slow.
          description: 'Cluster "{{ $labels.job }}": every fsync on {{ $labels.instance }} takes longer than 20 ms.'

      - alert: etcdpyDiskStalled
        expr: etcdpy_disk_pending_save_seconds{job=~".*etcd.*"} > 5
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A member's disk has stopped responding.
          description: 'Cluster "{{ $labels.job }}": a write on {{ $labels.instance }} has been pending for {{ $value | humanizeDuration }}.'

      - alert: etcdDatabaseQuotaLowSpace
        expr: >-
          last_over_time(etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"}[5m])
          / last_over_time(etcd_server_quota_backend_bytes{job=~".*etcd.*"}[5m]) * 100 > 95
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: The store is almost full. A full store refuses writes.
          description: 'Cluster "{{ $labels.job }}": {{ $value | humanize }} % of the quota of {{ $labels.instance }} are used.'

      - alert: etcdExcessiveDatabaseGrowth
        expr: >-
          predict_linear(etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"}[4h], 4 * 3600)
          > etcd_server_quota_backend_bytes{job=~".*etcd.*"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The store will be full in less than four hours.
          description: 'Cluster "{{ $labels.job }}": the store of {{ $labels.instance }} grows very fast.'

  - name: etcdpy
    rules:
      - alert: etcdpyCertificateExpires
        expr: etcdpy_certificate_expiry_timestamp_seconds{job=~".*etcd.*"} - time() < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A certificate expires soon.
          description: >-
            Cluster "{{ $labels.job }}": {{ $labels.file }} on {{ $labels.instance }} expires in
            {{ $value | humanizeDuration }}.

      - alert: etcdpyFollowerBehind
        expr: etcdpy_follower_lag_entries{job=~".*etcd.*"} > 5000
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: A member can't keep up with the leader.
          description: 'Cluster "{{ $labels.job }}": member {{ $labels.member }} lacks {{ $value | humanize }} log entries.'

      - alert: etcdpyExpiryLate
        expr: etcdpy_expiry_lag_seconds{job=~".*etcd.*"} > 10
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Expired keys still exist, so services that are gone still seem to run.
          description: 'Cluster "{{ $labels.job }}": a key is {{ $value | humanizeDuration }} late on {{ $labels.instance }}.'

      - alert: etcdpyMemberBusy
        expr: etcdpy_event_loop_lag_seconds{job=~".*etcd.*"} > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A member is often too busy to answer.
          description: >-
            Cluster "{{ $labels.job }}": {{ $labels.instance }} answers nothing for up to {{ $value | humanizeDuration }}.

      - alert: etcdpyClocksDiffer
        expr: abs(etcdpy_clock_difference_seconds{job=~".*etcd.*"}) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The clocks of two members differ.
          description: >-
            Cluster "{{ $labels.job }}": the clocks of {{ $labels.instance }} and of member {{ $labels.member }} differ by
            {{ $value | humanizeDuration }}.

      - alert: etcdpyDiskAlmostFull
        expr: etcdpy_disk_free_bytes{job=~".*etcd.*"} < 1024 * 1024 * 1024
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A member's disk is almost full. With a full disk, it refuses writes.
          description: 'Cluster "{{ $labels.job }}": {{ $labels.instance }} has {{ $value | humanize1024 }}B left.'

      - alert: etcdpyDataCorrupt
        expr: max without (instance) (etcd_debugging_server_alarms{job=~".*etcd.*", alarm_type="CORRUPT"}) > 0
        labels:
          severity: critical
        annotations:
          summary: The members have different data. The cluster refuses v3 writes.
          description: 'Cluster "{{ $labels.job }}": the alarm CORRUPT is raised for member {{ $labels.server_id }}.'

      # `increase` misses what a member finds between its start and the first scrape.
      - alert: etcdpyDamagedFiles
        expr: >-
          increase(etcdpy_damaged_files_total{job=~".*etcd.*"}[1h]) > 0
          or (etcdpy_damaged_files_total{job=~".*etcd.*"} > 0 and time() - process_start_time_seconds < 3600)
        labels:
          severity: warning
        annotations:
          summary: A member has found a data file corrupt or deleted in the last hour. Its disk may be failing.
          description: 'Cluster "{{ $labels.job }}": the log of {{ $labels.instance }} names the file.'

      # Scrape `etcdpyctl snapshot follow --metrics-listen` as the job `backup`: with `etcd` in it, it counts as a cluster.
      - alert: etcdpyBackupBehind
        expr: etcdpy_backup_lag_seconds > 60 or up{job="backup"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The continuous backup is behind, or does not run.
          description: 'Job "{{ $labels.job }}": {{ $labels.instance }} lacks the newest changes.'

      - alert: etcdpyBackupForeignEndpoint
        expr: etcdpy_backup_foreign_endpoints > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: An endpoint of the continuous backup has another history.
          description: 'Job "{{ $labels.job }}": {{ $labels.instance }} skips {{ $value }} of its endpoints.'

      - alert: etcdpyBackupSeveralHistories
        expr: etcdpy_backup_histories > 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The cluster of the continuous backup was restored or replaced, or has lost its data.
          description: 'Job "{{ $labels.job }}": {{ $labels.instance }} deletes the earlier history after --keep.'

  - name: registrar
    rules:
      - alert: etcdpyRegistrarNotReady
        expr: etcdpy_registrar_ready == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A registrar has lost Docker or the store, so the names of its host expire.
          description: 'http://{{ $labels.instance }}/readyz has the reason.'

      - alert: etcdpyRegistrarDown
        expr: up == 0 and on (job, instance) count_over_time(etcdpy_registrar_ready[1w])
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A registrar is down, so the names of its host expire. In a container, it ends with Docker.
          description: '{{ $labels.instance }} does not respond.'
