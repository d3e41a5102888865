# The simulator's checkers. They do not depend on it and have tests of their own.
add_library(sim_checkers STATIC control_history.cc lake_oracle.cc lake_text.cc linearizable.cc)
target_link_libraries(sim_checkers
  PUBLIC test_support queen_sink
  PRIVATE OpenSSL::Crypto simdjson::simdjson ZLIB::ZLIB zstd::libzstd)

add_executable(sim_checkers_tests control_history_test.cc lake_oracle_test.cc linearizable_test.cc)
queen_compile_quickly(sim_checkers_tests)
target_link_libraries(sim_checkers_tests PRIVATE sim_checkers GTest::gtest_main)
add_test(NAME sim_checkers_tests COMMAND sim_checkers_tests)
set_tests_properties(sim_checkers_tests PROPERTIES LABELS unit)
