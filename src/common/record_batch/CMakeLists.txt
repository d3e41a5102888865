queen_add_module(record_batch batch.cc compression.cc)
target_link_libraries(queen_record_batch
  PUBLIC queen_compression
  PRIVATE queen_json Crc32c::crc32c PkgConfig::lz4 Snappy::snappy zstd::libzstd)

if(BUILD_TESTING)
  queen_add_unit_tests(record_batch tests/batch_test.cc)
  target_link_libraries(record_batch_tests PRIVATE PkgConfig::lz4)
endif()
