queen_add_module(config
  address.cc
  settings.cc
  table.cc)
target_link_libraries(queen_config PUBLIC queen_base)

if(BUILD_TESTING)
  queen_add_unit_tests(config
    tests/settings_test.cc)
endif()
