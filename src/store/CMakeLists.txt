queen_add_module(store
  delta.cc
  integrity.cc
  memory_accounts.cc
  overlay.cc
  scrub.cc
  store.cc
  checkpoint/journal.cc
  checkpoint/lmdb_check.cc
  checkpoint/lmdb_checkpoint.cc
  checkpoint/lmdb_file.cc
  checkpoint/verify.cc
  schema/key_codec.cc
  schema/keys.cc
  schema/rows.cc
  schema/tables.cc
  schema/topic_rows.cc
  table/block.cc
  table/key_order.cc
  table/table.cc
  typed/append_chain.cc
  typed/lookups.cc
  typed/pid_schedule.cc
  typed/rows.cc
  typed/typed_checkpoint.cc
  typed/typed_checks.cc
  typed/typed_overlay.cc
  typed/typed_state.cc
  typed/typed_tables.cc)
target_link_libraries(queen_store
  PUBLIC queen_disk queen_wire
  PRIVATE LMDB::LMDB)

if(BUILD_TESTING)
  queen_add_unit_tests(store
    tests/checkpoint_test.cc
    tests/id_array_test.cc
    tests/journal_test.cc
    tests/keys_test.cc
    tests/overlay_test.cc
    tests/pid_schedule_test.cc
    tests/rows_test.cc
    tests/scrub_test.cc
    tests/store_test.cc
    tests/typed_tables_test.cc
    tests/verify_test.cc)
  target_link_libraries(store_tests PRIVATE LMDB::LMDB)
endif()
