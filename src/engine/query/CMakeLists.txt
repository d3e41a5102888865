queen_add_module(query
  dead_letter_payload.cc
  partition_lookup.cc
  browse/dead_letters.cc
  browse/error_signature.cc
  browse/message_reads.cc
  browse/message_search.cc
  browse/redrive_selection.cc
  browse/traces.cc
  history/history.cc
  history/replay_order.cc
  read/appends.cc
  read/base.cc
  read/base_block.cc
  read/cold_log.cc
  read/fetch.cc
  read/locate.cc
  read/payload_decryptor.cc
  read/reader.cc
  read/sink_scan.cc
  state/encryption_keys.cc
  state/erasure_reads.cc
  state/kv_reads.cc
  state/offset_reads.cc
  state/partition_stats.cc
  state/state_reads.cc
  state/streams_reads.cc
  state/timer_reads.cc
  state/topic_reads.cc
  stats/group_reads.cc
  stats/limits.cc
  stats/partition_report.cc
  stats/queue_counter.cc
  stats/queue_reads.cc
  stats/stalls.cc
  stats/summary_cache.cc)
target_link_libraries(queen_query
  PUBLIC queen_json queen_machine queen_qlog queen_store
  PRIVATE queen_crypto queen_replica)

if(BUILD_TESTING)
  queen_add_unit_tests(query
    tests/appends_test.cc
    tests/kv_reads_test.cc
    tests/payload_decryptor_test.cc
    tests/reader_test.cc)
  target_link_libraries(query_tests PRIVATE queen_crypto)
endif()
