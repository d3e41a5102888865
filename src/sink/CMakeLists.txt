queen_add_module(sink
  broker_adapter.cc
  broker_port.cc
  calls.cc
  checkpoint.cc
  commit_sequence.cc
  control_plane.cc
  documents.cc
  health.cc
  hosted_unit.cc
  layout.cc
  lease.cc
  manifest.cc
  memory_budget.cc
  metrics.cc
  object_builder.cc
  offset_range.cc
  pace.cc
  placement.cc
  presence.cc
  queue_run.cc
  queue_task.cc
  record_list.cc
  restore.cc
  seek.cc
  settings.cc
  sink.cc
  sink_unit.cc
  sink_world.cc
  start_line.cc
  status.cc
  stored_window.cc
  tenant_document.cc
  tenant_sinks.cc
  window_engine.cc
  detail/engine_state.cc
  detail/partition_table.cc
  detail/setting_reader.cc
  detail/unit_reader.cc
  detail/window_close.cc)
target_link_libraries(queen_sink
  PUBLIC queen_auth queen_broker queen_json queen_lake queen_s3
  PRIVATE simdjson::simdjson zstd::libzstd)
if(CMAKE_UNITY_BUILD_BATCH_SIZE GREATER 5)
  # Coroutines are slow to compile; smaller batches keep the rebuild after an edit short.
  set_target_properties(queen_sink PROPERTIES UNITY_BUILD_BATCH_SIZE 5)
endif()

if(BUILD_TESTING)
  queen_add_unit_tests(sink
    tests/documents_test.cc
    tests/layout_test.cc
    tests/lease_test.cc
    tests/metrics_test.cc
    tests/object_builder_test.cc
    tests/record_list_test.cc
    tests/seek_test.cc
    tests/settings_test.cc
    tests/task_adapter_test.cc
    tests/task_bucket_test.cc
    tests/task_crash_test.cc
    tests/task_lake_checker_test.cc
    tests/task_layouts_test.cc
    tests/task_manager_test.cc
    tests/task_placement_test.cc
    tests/task_recovery_test.cc
    tests/task_tenants_test.cc
    tests/task_test.cc
    tests/tenant_document_test.cc
    tests/window_engine_memory_test.cc
    tests/window_engine_positions_test.cc
    tests/window_engine_random_test.cc
    tests/window_engine_redo_test.cc
    tests/window_engine_test.cc)
  target_link_libraries(sink_tests PRIVATE OpenSSL::Crypto simdjson::simdjson zstd::libzstd)
endif()
