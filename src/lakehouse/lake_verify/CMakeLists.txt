queen_add_module(lake_verify
  latest_check.cc
  latest_comparison.cc
  latest_objects.cc
  log_comparison.cc
  object_check.cc
  orphans.cc
  positions.cc
  table_check.cc
  verify.cc)
target_link_libraries(queen_lake_verify PUBLIC queen_lake_reader queen_latest_format)

if(BUILD_TESTING)
  queen_add_unit_tests(lake_verify
    tests/latest_comparison_test.cc
    tests/verify_test.cc)
endif()
