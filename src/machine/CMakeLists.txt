queen_add_module(machine
  apply/apply.cc
  apply/delete.cc
  apply/redrives.cc
  apply/retention.cc
  apply/run_effect.cc
  apply/state.cc
  apply/timers.cc
  apply/traces.cc
  commands/ack.cc
  commands/admin.cc
  commands/configure.cc
  commands/controls.cc
  commands/dead_letters.cc
  commands/deletion.cc
  commands/kv.cc
  commands/leases.cc
  commands/pop.cc
  commands/push.cc
  commands/redrive.cc
  commands/retention.cc
  commands/seek.cc
  commands/streams.cc
  commands/timers.cc
  commands/traces.cc
  commands/transaction.cc
  model/command_codec.cc
  model/commands.cc
  model/control_entry.cc
  model/decimal.cc
  model/effects.cc
  model/mirrors.cc
  model/retention_policy.cc
  model/retry_policy.cc
  model/row_lookup.cc
  model/tenant_rows.cc
  model/validate.cc
  plan/command_budget.cc
  plan/consume/ack_resolve.cc
  plan/consume/ack_settle.cc
  plan/consume/group.cc
  plan/consume/pop_claim.cc
  plan/consume/position.cc
  plan/consume/redriven.cc
  plan/dedup/dedup_index.cc
  plan/dedup/evicted_id_check.cc
  plan/planner.cc
  plan/prefetch.cc
  plan/tombstones.cc
  verify/check_state.cc)
target_link_libraries(queen_machine
  PUBLIC queen_store queen_wire
  PRIVATE queen_json PkgConfig::mpdecimal simdjson::simdjson)
# Its templates are slow to compile, and should not be compiled again when a neighbour changes.
# GCC 14 wrongly reports that emplace() on an empty std::optional reads its content.
set_source_files_properties(model/command_codec.cc PROPERTIES
  SKIP_UNITY_BUILD_INCLUSION ON
  COMPILE_OPTIONS $<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)

if(BUILD_TESTING)
  queen_add_unit_tests(machine
    tests/ack_test.cc
    tests/check_state_test.cc
    tests/cluster_planner_test.cc
    tests/cold_test.cc
    tests/command_budget_test.cc
    tests/command_codec_test.cc
    tests/control_entry_test.cc
    tests/controls_property_test.cc
    tests/controls_test.cc
    tests/partial_delivery_test.cc
    tests/decimal_test.cc
    tests/delete_test.cc
    tests/discovery_test.cc
    tests/dlq_test.cc
    tests/effects_test.cc
    tests/everything_test.cc
    tests/eviction_test.cc
    tests/kv_incr_test.cc
    tests/kv_test.cc
    tests/pop_test.cc
    tests/push_test.cc
    tests/readiness_test.cc
    tests/redelivery_test.cc
    tests/redrive_test.cc
    tests/rejection_test.cc
    tests/replay_test.cc
    tests/retention_test.cc
    tests/seek_test.cc
    tests/streams_test.cc
    tests/tenant_purge_test.cc
    tests/timer_test.cc
    tests/tombstone_test.cc
    tests/trace_test.cc
    tests/transaction_property_test.cc
    tests/transaction_test.cc)
  target_link_libraries(machine_tests PRIVATE Boost::headers)
endif()
