queen_add_module(catalog
  catalog.cc
  columns.cc
  iceberg.cc
  latest.cc
  maintenance.cc
  object_reader.cc
  queues.cc
  status.cc
  suggestions.cc)
target_link_libraries(queen_catalog PUBLIC queen_api queen_latest_format queen_sink)

if(BUILD_TESTING)
  queen_add_unit_tests(catalog
    tests/metadata_key_test.cc
    tests/node_report_test.cc
    tests/object_reader_test.cc
    tests/suggestions_test.cc)
endif()
