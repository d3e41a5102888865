# The deterministic simulator (docs/simulation.md): `scripts/test sim`.
add_subdirectory(checkers)

# Virtual time and executors. The request fuzzer uses them too.
add_library(sim_world STATIC world.cc)
target_include_directories(sim_world PUBLIC .)
target_link_libraries(sim_world PUBLIC queen_base)

add_executable(sim
  attic.cc
  backup.cc
  broker_way.cc
  bucket.cc
  cursors.cc
  damage.cc
  desk.cc
  history.cc
  key_book.cc
  keys.cc
  lake.cc
  ledger.cc
  letter_book.cc
  letters.cc
  lock_book.cc
  locks.cc
  log_time.cc
  main.cc
  messages.cc
  network.cc
  node.cc
  offline.cc
  past_lives.cc
  place_book.cc
  plan.cc
  reborn.cc
  reborn_book.cc
  runner.cc
  shrink.cc
  sink_text.cc
  sink_watch.cc
  state_plans.cc
  store_home.cc
  story.cc
  streams.cc
  tenants.cc
  timer_book.cc
  timers.cc
  traffic.cc
  transactions.cc
  workload.cc)
target_link_libraries(sim PRIVATE crash_support sim_checkers sim_world queen_cli CLI11::CLI11)
if(NOT QUEEN_SANITIZE)
  # A history creates and destroys several nodes; glibc's allocator would take a fifth of its time.
  target_link_libraries(sim PRIVATE mimalloc)
endif()
set_source_files_properties(runner.cc PROPERTIES COMPILE_DEFINITIONS $<$<BOOL:${QUEEN_COVERAGE}>:QUEEN_COVERAGE>)

add_test(NAME sim COMMAND sim)
set_tests_properties(sim PROPERTIES LABELS sim RUN_SERIAL ON)
# Seeds that once failed. They reproduce those histories as long as plan.cc draws the same random numbers.
foreach(seed 357811 371136 675520)
  add_test(NAME sim_seed_${seed} COMMAND sim --replay ${seed})
  set_tests_properties(sim_seed_${seed} PROPERTIES LABELS sim)
endforeach()
