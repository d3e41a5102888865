queen_add_module(postgres
  model/connection_url.cc
  model/document.cc
  model/document_json.cc
  model/lsn.cc
  model/params.cc
  pq/egress.cc
  pq/input_guard.cc
  pq/network.cc
  pq/queries.cc
  pq/quote.cc
  pq/server_error.cc
  pq/sink_catalog.cc
  pq/sink_database.cc
  pq/sink_faults.cc
  pq/sink_hazards.cc
  pq/sink_money.cc
  pq/sink_rows.cc
  pq/sink_session.cc
  pq/sink_statements.cc
  pq/sink_sweep.cc
  pq/source_catalog.cc
  pq/source_checks.cc
  pq/source_condition.cc
  pq/source_database.cc
  pq/source_fingerprints.cc
  pq/source_publication.cc
  pq/source_reads.cc
  pq/source_remedies.cc
  pq/source_setup.cc
  pq/source_standbys.cc
  pq/source_table_checks.cc
  service/databases.cc
  service/engine.cc
  service/metrics.cc
  service/rules.cc
  service/settings.cc
  service/started_tables.cc
  service/views.cc
  service/worker.cc
  sink/batch.cc
  sink/hazards.cc
  sink/holds.cc
  sink/marker.cc
  sink/partitions.cc
  sink/progress.cc
  sink/queue.cc
  sink/renewals.cc
  sink/rewind.cc
  sink/sink.cc
  sink/state.cc
  sink/sweeper.cc
  sink/transactions.cc
  source/bundle.cc
  source/check_records.cc
  source/chunk.cc
  source/committer.cc
  source/copier.cc
  source/database.cc
  source/events.cc
  source/fingerprint.cc
  source/fingerprint_row.cc
  source/large_values.cc
  source/layout_row.cc
  source/outbox.cc
  source/pgoutput.cc
  source/pointer.cc
  source/pointer_row.cc
  source/queues.cc
  source/row_format.cc
  source/row_types.cc
  source/source.cc
  source/start.cc
  source/stream_position.cc
  source/streamed_table.cc
  source/table_changes.cc
  source/table_list.cc
  source/values.cc
  source/visibility.cc
  source/watcher.cc)
target_link_libraries(queen_postgres
  PUBLIC queen_broker queen_connector queen_request
  PRIVATE queen_config queen_crypto queen_s3 Boost::url)

# `beast` holds the one compiled copy of Asio (src/net/http/CMakeLists.txt).
target_link_libraries(queen_postgres PRIVATE beast queen_http_client)
if(QUEEN_CONNECTORS)
  target_sources(queen_postgres PRIVATE
    pq/libpq/connection.cc
    pq/libpq/dialer.cc
    pq/libpq/hooks.cc
    pq/libpq/link.cc
    pq/libpq/parameters.cc)
  target_link_libraries(queen_postgres PRIVATE Libpq::Libpq)
else()
  target_sources(queen_postgres PRIVATE pq/no_libpq.cc)
endif()

if(BUILD_TESTING)
  queen_add_unit_tests(postgres
    tests/document_test.cc
    tests/fingerprint_test.cc
    tests/input_guard_test.cc
    tests/marker_test.cc
    tests/metrics_test.cc
    tests/network_test.cc
    tests/pgoutput_test.cc
    tests/server_error_test.cc
    tests/sink_test.cc
    tests/sink_values_test.cc
    tests/source_test.cc
    tests/values_test.cc)
  target_link_libraries(postgres_tests PRIVATE beast)
  if(QUEEN_CONNECTORS)
    target_sources(postgres_tests PRIVATE tests/libpq_test.cc)
    target_link_libraries(postgres_tests PRIVATE Libpq::Libpq)
  endif()
endif()
