queen_add_module(config
  address.cc
  secret_files.cc
  settings.cc
  table.cc)
target_link_libraries(queen_config PUBLIC queen_base)

if(BUILD_TESTING)
  queen_add_unit_tests(config
    tests/secret_files_test.cc
    tests/settings_test.cc)
endif()
