# Prometheus alerting rules for Queen. They are tested in alerts_test.yml and explained in docs/operations/runbook.md.
#
# They expect the job name `queen` and, to tell several clusters apart, the target label `cluster` (see prometheus.yml).
# A condition of one node fires for that `instance`. A condition of a cluster, a queue or a group is aggregated over
# the nodes, so it fires once and keeps its labels when the leader or the owner of a queue changes.
groups:
  - name: queen-nodes
    rules:
      - alert: QueenNotScraped
        expr: absent(up{job="queen"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Prometheus has no target in the job queen.'
          runbook: docs/operations/runbook.md#queennotscraped

      - alert: QueenNodeDown
        expr: up{job="queen"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} cannot be scraped.'
          runbook: docs/operations/runbook.md#queennodedown

      - alert: QueenNodeRestarting
        expr: resets(queen_uptime_seconds[30m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has restarted {{ $value }} times in 30 minutes.'
          runbook: docs/operations/runbook.md#queennoderestarting

      - alert: QueenWritesStopped
        expr: max by (cluster, instance) (queen_writes_stopped) == 1
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has stopped accepting writes after a failure.'
          runbook: docs/operations/runbook.md#queenwritesstopped

      - alert: QueenWritesStalled
        expr: |-
          (queen_raft_inflight > 0 or queen_write_stall_seconds > 0)
          and ignoring (kind) changes(queen_raft_index{kind="applied"}[2m]) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has writes waiting and applies none.'
          runbook: docs/operations/runbook.md#queenwritesstalled

      - alert: QueenErrorRate
        expr: |-
          rate(queen_process_errors_total[5m]) > 0.05 * (
            rate(queen_process_push_requests_total[5m]) + rate(queen_process_pop_requests_total[5m])
            + rate(queen_process_ack_requests_total[5m]) + rate(queen_process_transactions_total[5m])
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} fails more than 5% of its requests.'
          runbook: docs/operations/runbook.md#queenerrorrate

      - alert: QueenHealthWarning
        expr: queen_health_warning{code!~"disk|damaged"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '/health of {{ $labels.instance }} has the warning {{ $labels.code }}.'
          runbook: docs/operations/runbook.md#queenhealthwarning

      - alert: QueenEphemeralMemory
        expr: queen_ephemeral_bytes / queen_ephemeral_limit_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Ephemeral queues on {{ $labels.instance }} use {{ $value | humanizePercentage }} of their memory.'
          runbook: docs/operations/runbook.md#queenephemeralmemory

  - name: queen-storage
    rules:
      - alert: QueenDiskFilling
        expr: |-
          max by (cluster, instance) (
            queen_disk_used_ratio > queen_disk_high_watermark_ratio - 0.1 and queen_raft_storage_full == 0
          )
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The data volume of {{ $labels.instance }} is {{ $value | humanizePercentage }} full.'
          runbook: docs/operations/runbook.md#queendiskfilling

      - alert: QueenDiskFull
        expr: max by (cluster, instance) (queen_raft_storage_full) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} rejects writes for lack of disk space.'
          runbook: docs/operations/runbook.md#queendiskfull

      - alert: QueenMemoryPressure
        expr: max by (cluster, instance) (queen_memory_pressure) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} rejects writes for lack of memory.'
          runbook: docs/operations/runbook.md#queenmemorypressure

      - alert: QueenSlowFsync
        expr: max by (cluster, instance) (rate(queen_log_sync_seconds_total[5m]) / rate(queen_log_syncs_total[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A log sync on {{ $labels.instance }} takes {{ $value | humanizeDuration }} on average.'
          runbook: docs/operations/runbook.md#queenslowfsync

      - alert: QueenLogDamaged
        expr: sum by (cluster, instance) (queen_log_damaged_files) > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has log files with corrupt records.'
          runbook: docs/operations/runbook.md#queenlogdamaged

  - name: queen-cluster
    rules:
      # With placement, the second series remains when all nodes of a group are down.
      - alert: QueenNoLeader
        expr: max by (cluster, group) (queen_raft_has_leader or queen_placement_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'No node of {{ $labels.cluster }} knows a leader of Raft group {{ or $labels.group "0" }}.'
          runbook: docs/operations/runbook.md#queennoleader

      # A rolling restart of three nodes changes the leader up to three times.
      - alert: QueenLeaderChanges
        expr: max by (cluster, group) (increase(queen_raft_leader_changes_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: 'The leader of {{ $labels.cluster }} changes frequently.'
          runbook: docs/operations/runbook.md#queenleaderchanges

      - alert: QueenMemberUnreachable
        expr: max by (cluster, group, node) (queen_raft_member_live) == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: 'The leader of {{ $labels.cluster }} does not hear from node {{ $labels.node }}.'
          runbook: docs/operations/runbook.md#queenmemberunreachable

      # The leader measures this, so it also fires for a member that is not scraped, as at a second site.
      - alert: QueenMemberLag
        expr: |-
          max by (cluster, group, node) (queen_raft_member_lag_seconds) > 60
          unless max by (cluster, group, node) (queen_raft_member_has_copy) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.node }} of {{ $labels.cluster }} is {{ $value | humanizeDuration }} behind in Raft group {{ or $labels.group "0" }}.'
          runbook: docs/operations/runbook.md#queenmemberlag

      # A first copy may take a while. Raise `for` if that of your largest group takes longer.
      - alert: QueenMemberWithoutCopy
        expr: max by (cluster, group, node) (queen_raft_member_has_copy) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.node }} of {{ $labels.cluster }} has no copy of Raft group {{ or $labels.group "0" }}.'
          runbook: docs/operations/runbook.md#queenmemberwithoutcopy

      # Most nodes must agree, because one that is cut off has an old map and hears no progress.
      - alert: QueenMoveStalled
        expr: avg by (cluster, group) (queen_placement_move_stalled) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'A new replica of Raft group {{ $labels.group }} of {{ $labels.cluster }} makes no progress.'
          runbook: docs/operations/runbook.md#queenmovestalled

      - alert: QueenFollowerBehind
        expr: queen_raft_apply_lag_seconds > 30 and queen_raft_has_leader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} is {{ $value | humanizeDuration }} behind the leader.'
          runbook: docs/operations/runbook.md#queenfollowerbehind

  - name: queen-queues
    rules:
      - alert: QueenConsumerLag
        expr: |-
          max by (cluster, tenant, queue, group, overflow) (queen_consumer_group_lag_seconds) > 600
          unless on (cluster, tenant, queue, group) max_over_time(queen_consumer_group_limited_messages{overflow=""}[10m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Group {{ $labels.group }} of {{ or $labels.queue "(overflow)" }} is {{ $value | humanizeDuration }} behind.'
          runbook: docs/operations/runbook.md#queenconsumerlag

      # Takes the place of QueenConsumerLag, because more consumers would not help.
      - alert: QueenConsumerLimited
        expr: |-
          max by (cluster, tenant, queue, group) (queen_consumer_group_lag_seconds) > 600
          and on (cluster, tenant, queue, group) max_over_time(queen_consumer_group_limited_messages{overflow=""}[10m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Group {{ $labels.group }} of {{ $labels.queue }} is {{ $value | humanizeDuration }} behind, and waits for a limit or a hold.'
          runbook: docs/operations/runbook.md#queenconsumerlimited

      - alert: QueenPartitionHeld
        expr: max by (cluster, tenant, queue, group, overflow) (queen_consumer_group_held_partitions) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} partitions of {{ or $labels.queue "(overflow)" }} are held for group {{ $labels.group }}.'
          runbook: docs/operations/runbook.md#queenpartitionheld

      - alert: QueenQueueFull
        expr: max by (cluster, tenant, queue, overflow) (queen_queue_backlog_messages / queen_queue_backlog_limit_messages) >= 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The backlog of {{ or $labels.queue "(overflow)" }} is at {{ $value | humanizePercentage }} of its maxSize.'
          runbook: docs/operations/runbook.md#queenqueuefull

      # A queue without dead letters has no series, so a missing one counts as 0 if the leader was scraped then.
      - alert: QueenDeadLettersGrowing
        expr: |-
          max by (cluster, tenant, queue, overflow) (queen_dlq_depth_by_queue)
          > max by (cluster, tenant, queue, overflow) (queen_dlq_depth_by_queue offset 30m or queen_dlq_depth_by_queue * 0)
          and on (cluster) queen_queues offset 30m
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ or $labels.queue "(overflow)" }} has new dead letters, {{ $value }} in total.'
          runbook: docs/operations/runbook.md#queendeadlettersgrowing

      - alert: QueenTimersLate
        expr: max by (cluster) (queen_timers_oldest_late_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'A timer of {{ $labels.cluster }} is {{ $value | humanizeDuration }} late.'
          runbook: docs/operations/runbook.md#queentimerslate

      - alert: QueenMetricsStale
        expr: max by (cluster) (queen_state_sample_age_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The queue metrics of {{ $labels.cluster }} are {{ $value | humanizeDuration }} old.'
          runbook: docs/operations/runbook.md#queenmetricsstale

  - name: queen-sink
    rules:
      # Six windows of the default QUEEN_S3_MAX_WINDOW_MS. The queue may move between nodes meanwhile.
      - alert: QueenSinkLag
        expr: max by (cluster, tenant, queue) (queen_s3_lag_seconds) > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The lake of {{ $labels.queue }} is {{ $value | humanizeDuration }} behind.'
          runbook: docs/operations/runbook.md#queensinklag

      - alert: QueenSinkUnhealthy
        expr: min by (cluster, tenant, queue) (queen_s3_healthy) == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'The sink of {{ $labels.queue }} has failed, is three windows behind or has an unknown loss.'
          runbook: docs/operations/runbook.md#queensinkunhealthy

      # 404 and 412 are normal responses.
      - alert: QueenSinkBucketErrors
        expr: |-
          sum by (cluster, tenant) (rate(queen_s3_s3_requests_total{code=~"0|400|403|429|5.."}[5m]))
          / sum by (cluster, tenant) (rate(queen_s3_s3_requests_total[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests from {{ $labels.cluster }} to the bucket fail.'
          runbook: docs/operations/runbook.md#queensinkbucketerrors

      - alert: QueenSinkLostRecords
        expr: max by (cluster, tenant, queue) (queen_s3_unacknowledged_lost_records) > 0
        labels: {severity: critical}
        annotations:
          summary: 'Records of {{ $labels.queue }} were removed before they reached the bucket.'
          runbook: docs/operations/runbook.md#queensinklostrecords

      - alert: QueenLatestTableUnhealthy
        expr: min by (cluster, tenant, queue) (queen_s3_latest_healthy) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The latest table of {{ $labels.queue }} has failed, or waits for an operator.'
          runbook: docs/operations/runbook.md#queenlatesttableunhealthy

      # A large table is refreshed less often, so the limit follows from its own interval.
      - alert: QueenLatestTableLag
        expr: |-
          max by (cluster, tenant, queue) (queen_s3_latest_lag_seconds)
          > 1800 + 3 * max by (cluster, tenant, queue) (queen_s3_latest_interval_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The latest table of {{ $labels.queue }} is {{ $value | humanizeDuration }} behind.'
          runbook: docs/operations/runbook.md#queenlatesttablelag

  - name: queen-postgres
    rules:
      # A source that is disabled or has failed reports this too. Keep the threshold well below the free space of the
      # database's disk, and below its max_slot_wal_keep_size.
      - alert: QueenPostgresSlotLag
        expr: max by (cluster, tenant, connector) (queen_pg_source_slot_lag_bytes) > 1024 * 1024 * 1024
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'The slot of {{ $labels.connector }} keeps {{ $value | humanize1024 }}B of WAL on the disk of its database.'
          runbook: docs/operations/runbook.md#queenpostgresslotlag

      # A new leader shows no error until its first attempt has failed, so this looks back over a minute.
      - alert: QueenConnectorFailing
        expr: >-
          max by (cluster, tenant, connector)
          (max_over_time(queen_pg_connector_failing[1m]) or max_over_time(queen_webhook_failing[1m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The connector {{ $labels.connector }} has had an error for 10 minutes.'
          runbook: docs/operations/runbook.md#queenconnectorfailing

      # Only the leader has the series, so this looks back over a change of leader.
      - alert: QueenConnectorAlarm
        expr: max by (cluster, tenant, connector) (max_over_time(queen_pg_connector_alarms[2m])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'The connector {{ $labels.connector }} has an alarm that nobody has acknowledged.'
          runbook: docs/operations/runbook.md#queenconnectoralarm
