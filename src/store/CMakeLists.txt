queen_add_module(store
  compact_rows.cc
  damage.cc
  key_parts.cc
  keys.cc
  lmdb_checkpoint.cc
  memory_checkpoint.cc
  overlay.cc
  row_check.cc
  row_versions.cc
  rows.cc
  scrub.cc
  store.cc
  verify.cc
  detail/block.cc
  detail/block_index.cc
  detail/key_order.cc
  detail/lmdb.cc
  detail/lmdb_check.cc
  detail/stored_value.cc
  detail/table.cc)
target_link_libraries(queen_store
  PUBLIC queen_disk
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
