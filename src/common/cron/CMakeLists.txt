queen_add_module(cron cron.cc)
target_link_libraries(queen_cron
  PUBLIC queen_base
  PRIVATE queen_rust)

if(BUILD_TESTING)
  queen_add_unit_tests(cron tests/cron_test.cc)
endif()
