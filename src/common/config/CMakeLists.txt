queen_add_module(config
  address.cc
  reader.cc
  report.cc
  sources.cc
  user_text.cc)
target_link_libraries(queen_config PUBLIC queen_base PRIVATE PkgConfig::icu yaml-cpp::yaml-cpp)

if(BUILD_TESTING)
  queen_add_unit_tests(config
    tests/reader_test.cc
    tests/secret_files_test.cc
    tests/user_text_test.cc)
endif()
