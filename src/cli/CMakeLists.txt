queen_add_module(cli
  http_post.cc
  data/coverage.cc
  data/directory.cc
  data/dump.cc
  data/key_text.cc
  data/report.cc
  data/row_text.cc
  data/verify.cc
  lake/broker_log.cc
  lake/bucket.cc
  lake/commands.cc
  lake/compare.cc
  lake/objects.cc
  lake/positions.cc
  lake/report.cc
  lake/settings.cc
  lake/show.cc
  lake/verify.cc)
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
