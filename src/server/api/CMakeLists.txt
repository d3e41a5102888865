# What the Kafka listener shares. The simulator links it without the routes.
queen_add_module(api_common access_rules.cc deadlines.cc key_names.cc names.cc request_policy.cc)
target_link_libraries(queen_api_common PUBLIC queen_auth queen_broker queen_json)

queen_add_module(api
  api.cc
  dispatch.cc
  errors.cc
  ignored_input.cc
  openapi.cc
  relayed.cc
  request.cc
  resources.cc
  scan_queue.cc
  settings.cc
  routes/access.cc
  routes/ack.cc
  routes/analytics.cc
  routes/backups.cc
  routes/binary_body.cc
  routes/browse.cc
  routes/cluster.cc
  routes/configure.cc
  routes/consumers.cc
  routes/controls.cc
  routes/dead_letters.cc
  routes/ephemeral.cc
  routes/erasures.cc
  routes/fetch.cc
  routes/groups.cc
  routes/kv.cc
  routes/locks.cc
  routes/node_metrics.cc
  routes/operations.cc
  routes/placement.cc
  routes/pop.cc
  routes/push.cc
  routes/queues.cc
  routes/redrives.cc
  routes/streams.cc
  routes/system.cc
  routes/timers.cc
  routes/traces.cc
  routes/transaction.cc)
target_link_libraries(queen_api
  PUBLIC queen_api_common queen_auth queen_crypto queen_broker queen_config queen_ephemeral queen_http queen_placement queen_wire
  PRIVATE queen_compression)

if(BUILD_TESTING)
  queen_add_unit_tests(api
    tests/access_rules_test.cc
    tests/ack_test.cc
    tests/analytics_test.cc
    tests/cluster_test.cc
    tests/deadlines_test.cc
    tests/dlq_traces_test.cc
    tests/encryption_test.cc
    tests/ephemeral_test.cc
    tests/groups_test.cc
    tests/ignored_input_test.cc
    tests/kv_console_test.cc
    tests/kv_test.cc
    tests/locks_test.cc
    tests/openapi_test.cc
    tests/pop_test.cc
    tests/push_test.cc
    tests/reads_test.cc
    tests/resources_test.cc
    tests/response_size_test.cc
    tests/routes_test.cc
    tests/scan_queue_test.cc
    tests/streams_test.cc
    tests/switches_test.cc
    tests/timers_test.cc
    tests/transaction_test.cc)
  target_link_libraries(api_tests PRIVATE simdjson::simdjson zstd::libzstd)
endif()
