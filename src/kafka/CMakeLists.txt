queen_add_module(kafka
  call.cc
  fetch.cc
  list_offsets.cc
  metadata.cc
  metrics.cc
  node_directory.cc
  produce.cc
  sasl.cc
  service.cc
  session.cc
  settings.cc
  time_search.cc
  transactions.cc
  groups/assigned_group.cc
  groups/assignor.cc
  groups/classic_group.cc
  groups/coordinator.cc
  groups/group_admin.cc
  groups/group_config.cc
  groups/member.cc
  groups/membership.cc
  groups/offsets.cc
  share/acknowledge.cc
  share/acquire.cc
  share/share_call.cc
  share/share_offsets.cc
  share/share_session.cc
  topics/configs.cc
  topics/topics.cc
  protocol/codec.cc
  protocol/messages.cc
  protocol/request_memory.cc)
target_link_libraries(queen_kafka
  PUBLIC queen_api_common queen_broker queen_config queen_crypto queen_record_batch
  PRIVATE re2::re2)

if(BUILD_TESTING)
  queen_add_unit_tests(kafka
    tests/assigned_group_test.cc
    tests/classic_group_test.cc
    tests/protocol_test.cc
    tests/session_test.cc
    tests/share_session_test.cc)
  target_link_libraries(kafka_tests PRIVATE crash_support sim_scheduler)
endif()
