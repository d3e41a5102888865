queen_add_module(sink_runtime
  bucket/bucket_calls.cc
  bucket/last_window.cc
  bucket/stored_window.cc
  config/settings.cc
  config/tenant_document.cc
  context/memory_budget.cc
  context/sink_context.cc
  context/tenant_lake.cc
  io/backoff.cc
  io/broker_port.cc
  io/calls.cc
  io/timeouts.cc
  io/yielding_lane.cc
  monitoring/metrics.cc
  monitoring/status.cc
  ownership/lease.cc
  ownership/lease_renewer.cc
  ownership/presence.cc
  ownership/queue_assignment.cc
  registry/registry_call.cc
  registry/schema_check.cc
  registry/schema_lookup.cc)
target_link_libraries(queen_sink_runtime
  PUBLIC queen_config queen_machine queen_query queen_sink_format
  PRIVATE queen_http_client)

if(BUILD_TESTING)
  queen_add_unit_tests(sink_runtime
    tests/metrics_test.cc
    tests/settings_test.cc
    tests/tenant_document_test.cc)
endif()
