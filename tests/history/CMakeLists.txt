# Random histories of a node, checked against a model of the contract: `scripts/test histories`.
add_executable(history_tests
  contract.cc
  history.cc
  history_test.cc
  kv_history_test.cc
  timers_test.cc)
target_link_libraries(history_tests PRIVATE crash_support fast_allocator rapidcheck)
queen_compile_quickly(history_tests)
add_test(NAME history_tests COMMAND history_tests)
set_tests_properties(history_tests PROPERTIES LABELS histories)
