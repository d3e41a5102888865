queen_add_module(sink
  broker_adapter.cc
  control_plane.cc
  directory_binding.cc
  served_replicas.cc
  sink.cc
  runtime/bucket_monitor.cc
  runtime/sink_supervisor.cc
  runtime/sink_unit.cc)
target_link_libraries(queen_sink PUBLIC queen_broker queen_crypto queen_lake_history queen_mirror)

if(BUILD_TESTING)
  queen_add_unit_tests(sink
    tests/documents_test.cc
    tests/history_test.cc
    tests/lease_test.cc
    tests/merge_test.cc
    tests/task_adapter_test.cc
    tests/task_assignment_test.cc
    tests/task_bucket_test.cc
    tests/task_columns_test.cc
    tests/task_continuation_test.cc
    tests/task_crash_test.cc
    tests/task_decoding_test.cc
    tests/task_idle_test.cc
    tests/task_lake_checker_test.cc
    tests/task_large_queue_test.cc
    tests/task_latest_pacing_test.cc
    tests/task_layouts_test.cc
    tests/task_maintenance_test.cc
    tests/task_manager_test.cc
    tests/task_recovery_test.cc
    tests/task_table_test.cc
    tests/task_tenants_test.cc
    tests/task_test.cc
    tests/task_tree_test.cc)
  target_link_libraries(sink_tests PRIVATE OpenSSL::Crypto simdjson::simdjson zstd::libzstd)
endif()
