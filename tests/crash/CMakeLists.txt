# A node on an in-memory disk. The history tests and the simulator use it too.
add_library(crash_support STATIC disk_checkpoint.cc mini_node.cc model.cc)
target_link_libraries(crash_support PUBLIC test_support queen_broker GTest::gtest)

# Crashes and damages that node at every step: `scripts/test crash`.
add_executable(crash_tests
  crash_points_test.cc
  damage_test.cc
  fault_test.cc
  main.cc
  pipeline_test.cc
  replay_test.cc
  workload.cc
  workload_cold.cc
  workload_timers.cc
  workload_transact.cc)
target_link_libraries(crash_tests PRIVATE crash_support fast_allocator)
add_test(NAME crash_tests COMMAND crash_tests)
set_tests_properties(crash_tests PROPERTIES LABELS crash)
