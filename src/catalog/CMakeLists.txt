queen_add_module(catalog
  catalog.cc
  object_reader.cc
  sink_rows.cc
  rest/namespaces.cc
  rest/tables.cc
  routes/columns.cc
  routes/loss.cc
  routes/node_report.cc
  routes/status.cc
  routes/windows.cc)
target_link_libraries(queen_catalog PUBLIC queen_api queen_sink PRIVATE simdjson::simdjson)

if(BUILD_TESTING)
  queen_add_unit_tests(catalog
    tests/metadata_key_test.cc
    tests/node_report_test.cc
    tests/object_reader_test.cc)
endif()
