# Run with `promtool test rules alerts_test.yml`. Samples are one minute apart.
# Each test has a time at which its alert must not fire, and one at which it must fire for exactly the given series.
rule_files:
  - alerts.yml

tests:
  - name: QueenNotScraped
    interval: 1m
    input_series:
      - {series: 'up{job="queen"}', values: 1x9 stale}
    alert_rule_test:
      - {alertname: QueenNotScraped, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenNotScraped", alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{job="queen"}', value: 1}

  - name: QueenNodeDown
    interval: 1m
    input_series:
      - {series: 'up{cluster="a", instance="n1", job="queen"}', values: 1x4 0x20}
      - {series: 'up{cluster="a", instance="n2", job="queen"}', values: 1 0 1x20}
      - {series: 'up{job="other"}', values: 0x20}
    alert_rule_test:
      - {alertname: QueenNodeDown, eval_time: 6m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenNodeDown", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{cluster="a", instance="n1", job="queen"}', value: 1}

  - name: QueenNodeRestarting
    interval: 1m
    input_series:
      - {series: 'queen_uptime_seconds{cluster="a", instance="n1"}', values: 600 30 90 30 90 30 90}
      - {series: 'queen_uptime_seconds{cluster="a", instance="n2"}', values: 600 30+60x10}
    alert_rule_test:
      - {alertname: QueenNodeRestarting, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenNodeRestarting", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenWritesStopped
    interval: 1m
    input_series:
      - {series: 'queen_writes_stopped{cluster="a", instance="n1"}', values: 0x4 1x5}
      - {series: 'queen_writes_stopped{cluster="a", instance="n2"}', values: 0x10}
    alert_rule_test:
      - {alertname: QueenWritesStopped, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenWritesStopped", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenWritesStalled
    interval: 1m
    input_series:
      - {series: 'queen_raft_inflight{cluster="a", instance="n1"}', values: 3x20}
      - {series: 'queen_raft_inflight{cluster="a", instance="n2"}', values: 3x20}
      - {series: 'queen_raft_inflight{cluster="a", instance="n3"}', values: 0x20}
      - {series: 'queen_raft_inflight{cluster="a", instance="n4"}', values: 0x20}
      - {series: 'queen_write_stall_seconds{cluster="a", instance="n3"}', values: 0x20}
      - {series: 'queen_write_stall_seconds{cluster="a", instance="n4"}', values: 0x5 60+60x15}
      - {series: 'queen_raft_index{cluster="a", instance="n4", kind="applied"}', values: 1+1x5 6x15}
      - {series: 'queen_raft_index{cluster="a", instance="n1", kind="applied"}', values: 1+1x5 6x15}
      - {series: 'queen_raft_index{cluster="a", instance="n2", kind="applied"}', values: 1+1x20}
      - {series: 'queen_raft_index{cluster="a", instance="n3", kind="applied"}', values: 6x20}
    alert_rule_test:
      - {alertname: QueenWritesStalled, eval_time: 6m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenWritesStalled", alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}
          - {labels: '{cluster="a", instance="n4"}', value: 1}

  - name: QueenErrorRate
    interval: 1m
    input_series:
      - {series: 'queen_process_errors_total{cluster="a", instance="n1"}', values: 0x5 40+40x20}
      - {series: 'queen_process_errors_total{cluster="a", instance="n2"}', values: 0+10x25}
      - {series: 'queen_process_push_requests_total{cluster="a", instance="n1"}', values: 0+100x25}
      - {series: 'queen_process_push_requests_total{cluster="a", instance="n2"}', values: 0+100x25}
      - {series: 'queen_process_pop_requests_total{cluster="a", instance="n1"}', values: 0+100x25}
      - {series: 'queen_process_pop_requests_total{cluster="a", instance="n2"}', values: 0+100x25}
      - {series: 'queen_process_ack_requests_total{cluster="a", instance="n1"}', values: 0+100x25}
      - {series: 'queen_process_ack_requests_total{cluster="a", instance="n2"}', values: 0+100x25}
      - {series: 'queen_process_transactions_total{cluster="a", instance="n1"}', values: 0+100x25}
      - {series: 'queen_process_transactions_total{cluster="a", instance="n2"}', values: 0+100x25}
    alert_rule_test:
      - {alertname: QueenErrorRate, eval_time: 8m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenErrorRate", alertstate="firing"})
        eval_time: 18m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenHealthWarning
    interval: 1m
    input_series:
      - {series: 'queen_health_warning{cluster="a", instance="n1", code="map"}', values: 1x20}
      - {series: 'queen_health_warning{cluster="a", instance="n1", code="disk"}', values: 1x20}
      - {series: 'queen_health_warning{cluster="a", instance="n1", code="damaged"}', values: 1x20}
    alert_rule_test:
      - {alertname: QueenHealthWarning, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenHealthWarning", alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{cluster="a", instance="n1", code="map"}', value: 1}

  - name: QueenEphemeralMemory
    interval: 1m
    input_series:
      - {series: 'queen_ephemeral_bytes{cluster="a", instance="n1"}', values: 95x10}
      - {series: 'queen_ephemeral_bytes{cluster="a", instance="n2"}', values: 85x10}
      - {series: 'queen_ephemeral_limit_bytes{cluster="a", instance="n1"}', values: 100x10}
      - {series: 'queen_ephemeral_limit_bytes{cluster="a", instance="n2"}', values: 100x10}
    alert_rule_test:
      - {alertname: QueenEphemeralMemory, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenEphemeralMemory", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenDiskFilling
    interval: 1m
    input_series:
      - {series: 'queen_disk_used_ratio{cluster="a", instance="n1"}', values: 0.78x20}
      - {series: 'queen_disk_used_ratio{cluster="a", instance="n2"}', values: 0.7x20}
      - {series: 'queen_disk_used_ratio{cluster="a", instance="n3"}', values: 0.9x20}
      - {series: 'queen_disk_high_watermark_ratio{cluster="a", instance="n1"}', values: 0.85x20}
      - {series: 'queen_disk_high_watermark_ratio{cluster="a", instance="n2"}', values: 0.85x20}
      - {series: 'queen_disk_high_watermark_ratio{cluster="a", instance="n3"}', values: 0.85x20}
      - {series: 'queen_raft_storage_full{cluster="a", instance="n1"}', values: 0x20}
      - {series: 'queen_raft_storage_full{cluster="a", instance="n2"}', values: 0x20}
      - {series: 'queen_raft_storage_full{cluster="a", instance="n3"}', values: 1x20}
    alert_rule_test:
      - {alertname: QueenDiskFilling, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenDiskFilling", alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenDiskFull
    interval: 1m
    input_series:
      - {series: 'queen_raft_storage_full{cluster="a", instance="n1", group="0"}', values: 0x4 1x5}
      - {series: 'queen_raft_storage_full{cluster="a", instance="n2", group="0"}', values: 0x10}
      - {series: 'queen_raft_storage_full{cluster="a", instance="n1", group="1"}', values: 0x4 1x5}
    alert_rule_test:
      - {alertname: QueenDiskFull, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenDiskFull", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenMemoryPressure
    interval: 1m
    input_series:
      - {series: 'queen_memory_pressure{cluster="a", instance="n1"}', values: 0x4 1x5}
      - {series: 'queen_memory_pressure{cluster="a", instance="n2"}', values: 0x10}
    alert_rule_test:
      - {alertname: QueenMemoryPressure, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenMemoryPressure", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenSlowFsync
    interval: 1m
    input_series:
      - {series: 'queen_log_sync_seconds_total{cluster="a", instance="n1"}', values: 0+20x20}
      - {series: 'queen_log_sync_seconds_total{cluster="a", instance="n2"}', values: 0+20x20}
      - {series: 'queen_log_sync_seconds_total{cluster="a", instance="n3"}', values: 5x20}
      - {series: 'queen_log_syncs_total{cluster="a", instance="n1"}', values: 0+100x20}
      - {series: 'queen_log_syncs_total{cluster="a", instance="n2"}', values: 0+10000x20}
      - {series: 'queen_log_syncs_total{cluster="a", instance="n3"}', values: 7x20}
    alert_rule_test:
      - {alertname: QueenSlowFsync, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenSlowFsync", alertstate="firing"})
        eval_time: 13m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenLogDamaged
    interval: 1m
    input_series:
      - {series: 'queen_log_damaged_files{cluster="a", instance="n1"}', values: 0x4 2x5}
      - {series: 'queen_log_damaged_files{cluster="a", instance="n2"}', values: 0x10}
    alert_rule_test:
      - {alertname: QueenLogDamaged, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenLogDamaged", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenNoLeader
    interval: 1m
    input_series:
      - {series: 'queen_raft_has_leader{cluster="a", instance="n1"}', values: 0x20}
      - {series: 'queen_raft_has_leader{cluster="a", instance="n2"}', values: 1x4 0x15}
      - {series: 'queen_raft_has_leader{cluster="a", instance="n3"}', values: 1x4 0x15}
    alert_rule_test:
      - {alertname: QueenNoLeader, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenNoLeader", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{cluster="a"}', value: 1}

  - name: QueenNoLeader of a placed group whose nodes are down
    interval: 1m
    input_series:
      - {series: 'queen_raft_has_leader{cluster="a", instance="n1", group="1"}', values: 1x4 stale}
      - {series: 'queen_placement_has_leader{cluster="a", instance="n4", group="1"}', values: 1x4 0x15}
      - {series: 'queen_placement_has_leader{cluster="a", instance="n4", group="2"}', values: 1x20}
    alert_rule_test:
      - {alertname: QueenNoLeader, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenNoLeader", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{cluster="a", group="1"}', value: 1}

  - name: QueenLeaderChanges
    interval: 1m
    input_series:
      - {series: 'queen_raft_leader_changes_total{cluster="a", instance="n1"}', values: 1x15 2+1x10}
      - {series: 'queen_raft_leader_changes_total{cluster="a", instance="n2"}', values: 1x15 2+1x10}
      - {series: 'queen_raft_leader_changes_total{cluster="a", instance="n3"}', values: 1x15 2+1x10}
    alert_rule_test:
      - {alertname: QueenLeaderChanges, eval_time: 18m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenLeaderChanges", alertstate="firing"})
        eval_time: 24m
        exp_samples:
          - {labels: '{cluster="a"}', value: 1}

  - name: QueenMemberUnreachable
    interval: 1m
    input_series:
      - {series: 'queen_raft_member_live{cluster="a", instance="n1", node="2"}', values: 1x4 0x10}
      - {series: 'queen_raft_member_live{cluster="a", instance="n1", node="3"}', values: 1x15}
    alert_rule_test:
      - {alertname: QueenMemberUnreachable, eval_time: 6m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenMemberUnreachable", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{cluster="a", node="2"}', value: 1}

  - name: QueenMemberLag
    interval: 1m
    input_series:
      - {series: 'queen_raft_member_lag_seconds{cluster="a", instance="n1", group="0", node="4"}', values: 0x10}
      - {series: 'queen_raft_member_lag_seconds{cluster="a", instance="n1", group="1", node="4"}', values: 0+60x10}
      - {series: 'queen_raft_member_lag_seconds{cluster="a", instance="n1", group="1", node="5"}', values: 0+60x10}
      - {series: 'queen_raft_member_has_copy{cluster="a", instance="n1", group="1", node="4"}', values: 1x10}
      - {series: 'queen_raft_member_has_copy{cluster="a", instance="n1", group="1", node="5"}', values: 0x10}
    alert_rule_test:
      - {alertname: QueenMemberLag, eval_time: 6m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenMemberLag", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{cluster="a", group="1", node="4"}', value: 1}

  - name: QueenMemberWithoutCopy
    interval: 1m
    input_series:
      - {series: 'queen_raft_member_has_copy{cluster="a", instance="n1", group="1", node="4"}', values: 0x10 1x30}
      - {series: 'queen_raft_member_has_copy{cluster="a", instance="n1", group="1", node="5"}', values: 0x40}
    alert_rule_test:
      - {alertname: QueenMemberWithoutCopy, eval_time: 29m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenMemberWithoutCopy", alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{cluster="a", group="1", node="5"}', value: 1}

  - name: QueenMoveStalled
    interval: 1m
    input_series:
      - {series: 'queen_placement_move_stalled{cluster="a", instance="n1", group="1"}', values: 1x15}
      - {series: 'queen_placement_move_stalled{cluster="a", instance="n2", group="1"}', values: 1x15}
      - {series: 'queen_placement_move_stalled{cluster="a", instance="n3", group="1"}', values: 0x15}
      - {series: 'queen_placement_move_stalled{cluster="a", instance="n1", group="2"}', values: 0x15}
      - {series: 'queen_placement_move_stalled{cluster="a", instance="n2", group="2"}', values: 0x15}
      - {series: 'queen_placement_move_stalled{cluster="a", instance="n3", group="2"}', values: 1x15}
    alert_rule_test:
      - {alertname: QueenMoveStalled, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenMoveStalled", alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{cluster="a", group="1"}', value: 1}

  - name: QueenFollowerBehind
    interval: 1m
    input_series:
      - {series: 'queen_raft_apply_lag_seconds{cluster="a", instance="n1"}', values: 0+60x10}
      - {series: 'queen_raft_apply_lag_seconds{cluster="a", instance="n2"}', values: 1x10}
      - {series: 'queen_raft_apply_lag_seconds{cluster="a", instance="n3"}', values: 0+60x10}
      - {series: 'queen_raft_has_leader{cluster="a", instance="n1"}', values: 1x10}
      - {series: 'queen_raft_has_leader{cluster="a", instance="n2"}', values: 1x10}
      - {series: 'queen_raft_has_leader{cluster="a", instance="n3"}', values: 0x10}
    alert_rule_test:
      - {alertname: QueenFollowerBehind, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenFollowerBehind", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{cluster="a", instance="n1"}', value: 1}

  - name: QueenConsumerLag
    interval: 1m
    input_series:
      - {series: 'queen_consumer_group_lag_seconds{cluster="a", instance="n1", queue="orders", group="billing"}', values: 0+60x20}
      - {series: 'queen_consumer_group_lag_seconds{cluster="a", instance="n2", queue="orders", group="billing"}', values: 0+60x20}
      - {series: 'queen_consumer_group_lag_seconds{cluster="a", instance="n1", queue="orders", group="audit"}', values: 30x20}
      - {series: 'queen_consumer_group_lag_seconds{cluster="a", instance="n1", queue="orders", group="hooks"}', values: 0+60x20}
      - {series: 'queen_consumer_group_limited_messages{cluster="a", instance="n1", queue="orders", group="hooks", limit="group_rate"}', values: 5x13 stale 5 stale}
    alert_rule_test:
      - {alertname: QueenConsumerLag, eval_time: 15m, exp_alerts: []}
      - {alertname: QueenConsumerLimited, eval_time: 15m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenConsumerLimited", alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{cluster="a", queue="orders", group="hooks"}', value: 1}
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenConsumerLag", alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{cluster="a", queue="orders", group="billing"}', value: 1}

  - name: QueenPartitionHeld
    interval: 1m
    input_series:
      - {series: 'queen_consumer_group_held_partitions{cluster="a", instance="n1", queue="orders", group="billing"}', values: _x4 2x5}
    alert_rule_test:
      - {alertname: QueenPartitionHeld, eval_time: 3m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenPartitionHeld", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{cluster="a", queue="orders", group="billing"}', value: 1}

  - name: QueenQueueFull
    interval: 1m
    input_series:
      - {series: 'queen_queue_backlog_messages{cluster="a", instance="n1", queue="orders"}', values: 0+10x10 95x10}
      - {series: 'queen_queue_backlog_limit_messages{cluster="a", instance="n1", queue="orders"}', values: 100x21}
    alert_rule_test:
      - {alertname: QueenQueueFull, eval_time: 13m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenQueueFull", alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{cluster="a", queue="orders"}', value: 1}

  - name: QueenDeadLettersGrowing
    interval: 1m
    input_series:
      - {series: 'queen_queues{cluster="a", instance="n1"}', values: 3x19 stale}
      - {series: 'queen_queues{cluster="a", instance="n2"}', values: _x20 3x40}
      - {series: 'queen_dlq_depth_by_queue{cluster="a", instance="n1", queue="old"}', values: 7x19 stale}
      - {series: 'queen_dlq_depth_by_queue{cluster="a", instance="n2", queue="old"}', values: _x20 7x40}
      - {series: 'queen_dlq_depth_by_queue{cluster="a", instance="n2", queue="orders"}', values: _x40 2x20}
    alert_rule_test:
      - {alertname: QueenDeadLettersGrowing, eval_time: 39m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenDeadLettersGrowing", alertstate="firing"})
        eval_time: 46m
        exp_samples:
          - {labels: '{cluster="a", queue="orders"}', value: 1}

  - name: QueenTimersLate
    interval: 1m
    input_series:
      - {series: 'queen_timers_oldest_late_seconds{cluster="a", instance="n1"}', values: 0+60x10}
      - {series: 'queen_timers_oldest_late_seconds{cluster="a", instance="n2"}', values: 0+60x10}
    alert_rule_test:
      - {alertname: QueenTimersLate, eval_time: 6m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenTimersLate", alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{cluster="a"}', value: 1}

  - name: QueenMetricsStale
    interval: 1m
    input_series:
      - {series: 'queen_state_sample_age_seconds{cluster="a", instance="n1"}', values: 0+60x25}
    alert_rule_test:
      - {alertname: QueenMetricsStale, eval_time: 20m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenMetricsStale", alertstate="firing"})
        eval_time: 22m
        exp_samples:
          - {labels: '{cluster="a"}', value: 1}

  - name: QueenSinkLag
    interval: 1m
    input_series:
      - {series: 'queen_s3_lag_seconds{cluster="a", instance="n1", queue="orders"}', values: 1900x2 stale}
      - {series: 'queen_s3_lag_seconds{cluster="a", instance="n2", queue="orders"}', values: _x3 2000x10}
      - {series: 'queen_s3_lag_seconds{cluster="a", instance="n1", queue="bills"}', values: 300x13}
    alert_rule_test:
      - {alertname: QueenSinkLag, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenSinkLag", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{cluster="a", queue="orders"}', value: 1}

  - name: QueenSinkUnhealthy
    interval: 1m
    input_series:
      - {series: 'queen_s3_healthy{cluster="a", instance="n1", queue="orders"}', values: 0x15}
      - {series: 'queen_s3_healthy{cluster="a", instance="n2", queue="orders"}', values: 0x15}
      - {series: 'queen_s3_healthy{cluster="a", instance="n3", queue="orders"}', values: 0x15}
      - {series: 'queen_s3_healthy{cluster="a", instance="n1", queue="bills"}', values: 0x3 1x12}
    alert_rule_test:
      - {alertname: QueenSinkUnhealthy, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenSinkUnhealthy", alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{cluster="a", queue="orders"}', value: 1}

  - name: QueenLatestTableUnhealthy
    interval: 1m
    input_series:
      - {series: 'queen_s3_latest_healthy{cluster="a", instance="n1", queue="orders"}', values: 0x15}
      - {series: 'queen_s3_latest_healthy{cluster="a", instance="n1", queue="bills"}', values: 0x3 1x12}
    alert_rule_test:
      - {alertname: QueenLatestTableUnhealthy, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenLatestTableUnhealthy", alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - {labels: '{cluster="a", queue="orders"}', value: 1}

  - name: QueenLatestTableLag
    interval: 1m
    input_series:
      - {series: 'queen_s3_latest_lag_seconds{cluster="a", instance="n1", queue="orders"}', values: 2000x10}
      - {series: 'queen_s3_latest_interval_seconds{cluster="a", instance="n1", queue="orders"}', values: 10x10}
      - {series: 'queen_s3_latest_lag_seconds{cluster="a", instance="n1", queue="large"}', values: 4000x10}
      - {series: 'queen_s3_latest_interval_seconds{cluster="a", instance="n1", queue="large"}', values: 3600x10}
    alert_rule_test:
      - {alertname: QueenLatestTableLag, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenLatestTableLag", alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{cluster="a", queue="orders"}', value: 1}

  - name: QueenSinkBucketErrors
    interval: 1m
    input_series:
      - {series: 'queen_s3_s3_requests_total{cluster="a", instance="n1", code="503"}', values: 0x5 10+10x20}
      - {series: 'queen_s3_s3_requests_total{cluster="a", instance="n2", code="503"}', values: 0x5 10+10x20}
      - {series: 'queen_s3_s3_requests_total{cluster="a", instance="n1", code="404"}', values: 0+10x26}
    alert_rule_test:
      - {alertname: QueenSinkBucketErrors, eval_time: 12m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenSinkBucketErrors", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{cluster="a"}', value: 1}

  - name: QueenSinkLostRecords
    interval: 1m
    input_series:
      - {series: 'queen_s3_unacknowledged_lost_records{cluster="a", instance="n1", queue="acknowledged"}', values: 4x10 stale}
      - {series: 'queen_s3_unacknowledged_lost_records{cluster="a", instance="n1", queue="orders"}', values: _x71 5x9}
      - {series: 'queen_s3_unacknowledged_lost_records{cluster="a", instance="n2", queue="orders"}', values: _x71 5x9}
    alert_rule_test:
      - {alertname: QueenSinkLostRecords, eval_time: 69m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenSinkLostRecords", alertstate="firing"})
        eval_time: 72m
        exp_samples:
          - {labels: '{cluster="a", queue="orders"}', value: 1}

  # The leader changes in minute 10.
  - name: QueenPostgresSlotLag
    interval: 1m
    input_series:
      - {series: 'queen_pg_source_slot_lag_bytes{cluster="a", instance="n1", connector="shop"}', values: 0x4 2000000000x4 stale}
      - {series: 'queen_pg_source_slot_lag_bytes{cluster="a", instance="n2", connector="shop"}', values: _x10 2000000000x10}
      - {series: 'queen_pg_source_slot_lag_bytes{cluster="a", instance="n2", connector="small"}', values: 1000000000x20}
      - {series: 'queen_pg_source_slot_lag_bytes{cluster="a", instance="n2", connector="burst"}', values: 5000000000x8 0x11}
    alert_rule_test:
      - {alertname: QueenPostgresSlotLag, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenPostgresSlotLag", alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{cluster="a", connector="shop"}', value: 1}

  - name: QueenConnectorFailing
    interval: 1m
    input_series:
      - {series: 'queen_pg_connector_failing{cluster="a", instance="n1", connector="shop"}', values: 0x4 1x4 stale}
      - {series: 'queen_pg_connector_failing{cluster="a", instance="n2", connector="shop"}', values: _x10 1x10}
      - {series: 'queen_pg_connector_failing{cluster="a", instance="n2", connector="repaired"}', values: 1x7 0x12}
      - {series: 'queen_webhook_failing{cluster="a", instance="n2", connector="hook"}', values: 0x4 1x16}
    alert_rule_test:
      - {alertname: QueenConnectorFailing, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenConnectorFailing", alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{cluster="a", connector="shop"}', value: 1}
          - {labels: '{cluster="a", connector="hook"}', value: 1}

  - name: QueenConnectorAlarm
    interval: 1m
    input_series:
      - {series: 'queen_pg_connector_alarms{cluster="a", instance="n1", connector="copy"}', values: 0x4 1x4 stale}
      - {series: 'queen_pg_connector_alarms{cluster="a", instance="n2", connector="copy"}', values: _x11 1x10}
      - {series: 'queen_pg_connector_alarms{cluster="a", instance="n2", connector="acknowledged"}', values: 0x4 2x1 0x12}
    alert_rule_test:
      - {alertname: QueenConnectorAlarm, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: sum without (alertname, alertstate, severity) (ALERTS{alertname="QueenConnectorAlarm", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{cluster="a", connector="copy"}', value: 1}
