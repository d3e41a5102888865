queen_add_module(compression decompress.cc gzip.cc)
target_link_libraries(queen_compression
  PUBLIC queen_base
  PRIVATE PkgConfig::lz4 Snappy::snappy ZLIB::ZLIB zstd::libzstd)

if(BUILD_TESTING)
  queen_add_unit_tests(compression tests/decompress_test.cc)
  target_link_libraries(compression_tests PRIVATE PkgConfig::lz4 Snappy::snappy ZLIB::ZLIB zstd::libzstd)
endif()
