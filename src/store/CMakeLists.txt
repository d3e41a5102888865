queen_add_module(store
  integrity.cc
  memory_accounts.cc
  overlay.cc
  scrub.cc
  store.cc
  checkpoint/lmdb_check.cc
  checkpoint/lmdb_checkpoint.cc
  checkpoint/verify.cc
  schema/key_codec.cc
  schema/keys.cc
  schema/rows.cc
  schema/tables.cc
  table/block.cc
  table/key_order.cc
  table/table.cc)
target_link_libraries(queen_store
  PUBLIC queen_disk queen_wire
  PRIVATE LMDB::LMDB)

if(BUILD_TESTING)
  queen_add_unit_tests(store
    tests/checkpoint_test.cc
    tests/keys_test.cc
    tests/overlay_test.cc
    tests/rows_test.cc
    tests/scrub_test.cc
    tests/store_test.cc
    tests/verify_test.cc)
  target_link_libraries(store_tests PRIVATE LMDB::LMDB)
endif()
