queen_add_module(api
  ack.cc
  binary_body.cc
  changed.cc
  configure.cc
  consumer_groups.cc
  dead_letter_signatures.cc
  dlq.cc
  dlq_replay.cc
  ephemeral.cc
  ephemeral_admin.cc
  ephemeral_parse.cc
  errors.cc
  fetch.cc
  figures.cc
  group_commands.cc
  ignored_input.cc
  kv.cc
  kv_call.cc
  kv_console.cc
  kv_fields.cc
  kv_parse.cc
  kv_render.cc
  lease.cc
  locks.cc
  locks_parse.cc
  messages.cc
  node_analytics.cc
  offsets.cc
  overview.cc
  pop.cc
  pop_frames.cc
  push.cc
  queue_analytics.cc
  queue_detail.cc
  queues.cc
  quota.cc
  routes.cc
  seal.cc
  status_figures.cc
  streams.cc
  streams_parse.cc
  switches.cc
  timers.cc
  timers_parse.cc
  timers_read.cc
  trace_parse.cc
  traces.cc
  transaction.cc
  transaction_parse.cc
  detail/names.cc
  detail/reply.cc
  openapi/dead_letter_docs.cc
  openapi/document.cc
  openapi/ephemeral_docs.cc
  openapi/figure_docs.cc
  openapi/group_docs.cc
  openapi/kv_docs.cc
  openapi/message_docs.cc
  openapi/operator_docs.cc
  openapi/queue_docs.cc
  openapi/read_docs.cc
  openapi/state_docs.cc
  openapi/streams_docs.cc
  openapi/timer_docs.cc)
target_link_libraries(queen_api
  PUBLIC queen_auth queen_broker queen_ephemeral queen_http queen_json)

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
    tests/deadlines_test.cc
    tests/dlq_traces_test.cc
    tests/ephemeral_test.cc
    tests/figures_test.cc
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
    tests/seal_test.cc
    tests/streams_test.cc
    tests/switches_test.cc
    tests/timers_test.cc
    tests/transaction_test.cc)
  target_link_libraries(api_tests PRIVATE simdjson::simdjson zstd::libzstd)
endif()
