queen_add_module(cli
  broker_log.cc
  coverage.cc
  data_directory.cc
  data_dump.cc
  data_verify.cc
  http_post.cc
  key_text.cc
  lake_bucket.cc
  lake_commands.cc
  lake_compare.cc
  lake_objects.cc
  lake_positions.cc
  lake_report.cc
  lake_settings.cc
  lake_show.cc
  lake_verify.cc
  report.cc
  row_text.cc)
target_link_libraries(queen_cli
  PUBLIC queen_broker queen_config queen_json queen_lake queen_s3 queen_sink
  PRIVATE CLI11::CLI11 CURL::libcurl simdjson::simdjson)

add_executable(queenctl main.cc)
target_compile_definitions(queenctl PRIVATE QUEEN_VERSION="${PROJECT_VERSION}")
target_link_libraries(queenctl PRIVATE queen_cli CLI11::CLI11)
install(TARGETS queenctl)

if(BUILD_TESTING)
  queen_add_unit_tests(cli
    tests/lake_settings_test.cc
    tests/lake_show_test.cc
    tests/lake_verify_test.cc)
endif()
