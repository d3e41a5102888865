queen_add_module(latest_format
  change.cc
  change_reader.cc
  content_hash.cc
  documents.cc
  row_decoder.cc
  row_encoder.cc
  row_key.cc
  row_layout.cc
  shapes.cc
  sorted_changes.cc)
target_link_libraries(queen_latest_format
  PUBLIC queen_sink_format queen_machine
  PRIVATE queen_crypto queen_rust zstd::libzstd)
# As in lake/.
target_compile_options(queen_latest_format PRIVATE $<$<CXX_COMPILER_ID:GNU>:-fno-tree-slp-vectorize>)

if(BUILD_TESTING)
  queen_add_unit_tests(latest_format
    tests/change_reader_test.cc
    tests/documents_test.cc
    tests/row_key_test.cc
    tests/rows_test.cc
    tests/sorted_changes_test.cc)
endif()
