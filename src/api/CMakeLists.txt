queen_add_module(api
  errors.cc
  route_levels.cc
  routes.cc
  admin/analytics.cc
  admin/backups.cc
  admin/node_analytics.cc
  admin/partition_liveness.cc
  admin/queue_analytics.cc
  admin/retention_analytics.cc
  admin/workload.cc
  admin/quota.cc
  admin/status.cc
  admin/encryption_keys.cc
  admin/switches.cc
  admin/tenant_purge.cc
  admin/throughput.cc
  cluster/gather.cc
  cluster/membership.cc
  cluster/node_status.cc
  common/barrier.cc
  common/encryption.cc
  common/ignored_input.cc
  common/names.cc
  common/raft_groups.cc
  common/reply.cc
  common/request_policy.cc
  common/scan_queue.cc
  dead_letters/dead_letters.cc
  dead_letters/replay.cc
  dead_letters/signatures.cc
  ephemeral/admin.cc
  ephemeral/cluster.cc
  ephemeral/ephemeral.cc
  ephemeral/parse.cc
  ephemeral/pop.cc
  groups/consumer_groups.cc
  groups/group_commands.cc
  kv/call.cc
  kv/console.cc
  kv/fields.cc
  kv/kv.cc
  kv/parse.cc
  kv/render.cc
  locks/locks.cc
  locks/parse.cc
  messages/ack.cc
  messages/binary_body.cc
  messages/browse.cc
  messages/changed.cc
  messages/fetch.cc
  messages/lease.cc
  messages/offsets.cc
  messages/pop.cc
  messages/pop_frames.cc
  messages/push.cc
  messages/transaction.cc
  messages/transaction_parse.cc
  openapi/analytics_docs.cc
  openapi/backup_docs.cc
  openapi/cluster_docs.cc
  openapi/dead_letter_docs.cc
  openapi/document.cc
  openapi/ephemeral_docs.cc
  openapi/group_docs.cc
  openapi/kv_docs.cc
  openapi/lake_docs.cc
  openapi/message_docs.cc
  openapi/operator_docs.cc
  openapi/queue_docs.cc
  openapi/read_docs.cc
  openapi/state_docs.cc
  openapi/streams_docs.cc
  openapi/timer_docs.cc
  queues/configure.cc
  queues/overview.cc
  queues/queue_detail.cc
  queues/queues.cc
  queues/summary.cc
  streams/parse.cc
  streams/streams.cc
  timers/parse.cc
  timers/read.cc
  timers/timers.cc
  traces/parse.cc
  traces/traces.cc)
target_link_libraries(queen_api
  PUBLIC queen_auth queen_crypto queen_broker queen_config queen_ephemeral queen_http queen_json)

# Embeds the OpenAPI schemas, in pieces because a compiler may reject a literal of more than 65,536 bytes.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS openapi/components.json)
file(READ openapi/components.json components)
string(LENGTH "${components}" length)
foreach(start RANGE 0 ${length} 60000)
  string(SUBSTRING "${components}" ${start} 60000 piece)
  string(APPEND OPENAPI_COMPONENTS "    R\"components(${piece})components\",\n")
endforeach()
configure_file(openapi/components.cc.in components.cc @ONLY)
target_sources(queen_api PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/components.cc)

if(BUILD_TESTING)
  queen_add_unit_tests(api
    tests/ack_configure_test.cc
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
    tests/routes_test.cc
    tests/scan_queue_test.cc
    tests/streams_test.cc
    tests/switches_test.cc
    tests/timers_test.cc
    tests/transaction_test.cc)
  target_link_libraries(api_tests PRIVATE simdjson::simdjson zstd::libzstd)
endif()
