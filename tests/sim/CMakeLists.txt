# The deterministic simulator (docs/internals/simulation.md): `scripts/test sim`.
add_subdirectory(checkers)

# Virtual time and executors. The request fuzzer uses them too.
add_library(sim_scheduler STATIC runtime/scheduler.cc)
target_link_libraries(sim_scheduler PUBLIC test_support queen_base)

add_library(sim_cluster OBJECT
  cluster/disk_damage.cc
  cluster/faults.cc
  cluster/histories.cc
  cluster/history.cc
  cluster/machine.cc
  cluster/observer.cc
  cluster/old_founding.cc
  cluster/operator.cc
  cluster/peer_network.cc
  cluster/plan.cc
  cluster/tail_damage.cc
  workloads/counters.cc
  workloads/fetches.cc)
target_link_libraries(sim_cluster PRIVATE crash_support sim_checkers sim_scheduler queen_cli)

add_library(sim_kafka OBJECT kafka_plan.cc models/kafka_model.cc workloads/kafka.cc)
target_link_libraries(sim_kafka PRIVATE crash_support sim_checkers sim_scheduler queen_cli queen_kafka)

add_library(sim_lifecycle OBJECT
  lifecycle_plan.cc
  models/lifecycle_model.cc
  workloads/history_reader.cc
  workloads/latest_objects.cc
  workloads/lifecycle.cc
  workloads/table_objects.cc
  workloads/table_observer.cc)
target_link_libraries(sim_lifecycle PRIVATE crash_support sim_checkers sim_scheduler queen_cli queen_kafka)

add_library(sim_mixed OBJECT
  mixed/access.cc
  mixed/actors/consumers.cc
  mixed/actors/filters.cc
  mixed/actors/kafka_clients.cc
  mixed/actors/operators.cc
  mixed/actors/options.cc
  mixed/actors/outages.cc
  mixed/actors/producers.cc
  mixed/actors/schedules.cc
  mixed/actors/services.cc
  mixed/actors/steps.cc
  mixed/auditor.cc
  mixed/columns.cc
  mixed/compaction.cc
  mixed/latest.cc
  mixed/limits.cc
  mixed/model.cc
  mixed/plan.cc
  mixed/state.cc
  mixed/workload.cc)
target_link_libraries(sim_mixed PRIVATE cell_oracle crash_support sim_checkers sim_scheduler queen_cli queen_kafka)
# Actors name only the fields of a command that they use.
target_compile_options(sim_mixed PRIVATE -Wno-missing-field-initializers)

add_library(sim_placement OBJECT placement/history.cc placement/host.cc placement/plan.cc placement/resizer.cc placement/stage.cc)
target_link_libraries(sim_placement PRIVATE crash_support sim_checkers sim_scheduler queen_cli queen_kafka queen_placement queen_sink)

add_library(sim_postgres OBJECT
  postgres/application.cc
  postgres/consumer.cc
  postgres/deployment.cc
  postgres/latest_rows.cc
  postgres/link.cc
  postgres/migrator.cc
  postgres/operator.cc
  postgres/oracle.cc
  postgres/plan.cc
  postgres/queries.cc
  postgres/relation.cc
  postgres/server.cc
  postgres/source_session.cc
  postgres/stretch.cc
  postgres/target.cc
  postgres/walsender.cc
  postgres/workload.cc)
target_link_libraries(sim_postgres PRIVATE crash_support sim_checkers sim_scheduler queen_cli queen_kafka queen_postgres)

add_library(sim_recovery OBJECT recovery/history.cc recovery/ledger.cc recovery/operator.cc recovery/script.cc recovery/site.cc)
target_link_libraries(sim_recovery PRIVATE crash_support sim_checkers sim_scheduler queen_cli queen_kafka queen_placement)

add_executable(sim
  history.cc
  main.cc
  offline_verify.cc
  plan.cc
  runner.cc
  shrink.cc
  state_plans.cc
  models/cursor_model.cc
  models/dead_letter_model.cc
  models/deleted_partitions.cc
  models/kv_model.cc
  models/lock_model.cc
  models/message_model.cc
  models/position_model.cc
  models/recreate_model.cc
  models/shapes.cc
  models/timer_model.cc
  runtime/backup.cc
  runtime/bounds.cc
  runtime/bucket.cc
  runtime/damage.cc
  runtime/faulty_broker.cc
  runtime/lmdb_directory.cc
  runtime/log_time.cc
  runtime/network.cc
  runtime/node.cc
  runtime/registry.cc
  runtime/sink_settings.cc
  runtime/trace.cc
  workloads/admin.cc
  workloads/cold_reads.cc
  workloads/controls.cc
  workloads/dead_letters.cc
  workloads/kv.cc
  workloads/lake.cc
  workloads/lake_tables.cc
  workloads/locks.cc
  workloads/messages.cc
  workloads/recreate.cc
  workloads/sink_monitor.cc
  workloads/streams.cc
  workloads/tenants.cc
  workloads/tenant_memory.cc
  workloads/timers.cc
  workloads/traffic.cc
  workloads/transactions.cc
  workloads/workload.cc)
target_link_libraries(sim PRIVATE cell_oracle crash_support fast_allocator sim_checkers sim_cluster sim_kafka sim_lifecycle sim_mixed sim_placement sim_postgres sim_recovery sim_scheduler queen_cli queen_kafka queen_postgres queen_sink CLI11::CLI11)
if(QUEEN_COVERAGE)
  set_source_files_properties(runner.cc PROPERTIES COMPILE_DEFINITIONS QUEEN_COVERAGE)
endif()

add_test(NAME sim COMMAND sim)
add_test(NAME sim_cluster COMMAND sim --cluster)
add_test(NAME sim_tails COMMAND sim --only tails --seeds 1..1000)
add_test(NAME sim_placement COMMAND sim --only placement --seeds 1..1000)
add_test(NAME sim_recovery COMMAND sim --only recovery --seeds 1..3000)
add_test(NAME sim_kafka COMMAND sim --only kafka --seeds 1..2000)
add_test(NAME sim_lifecycle COMMAND sim --only lifecycle --seeds 1..2000)
add_test(NAME sim_mixed COMMAND sim --only mixed --seeds 1..2000)
add_test(NAME sim_mixed_cluster COMMAND sim --only mixed --cluster --seeds 1..500)
add_test(NAME sim_postgres COMMAND sim --only postgres --seeds 1..2000)
set_tests_properties(sim sim_cluster sim_tails sim_placement sim_recovery sim_kafka sim_lifecycle sim_mixed sim_mixed_cluster sim_postgres PROPERTIES LABELS sim RUN_SERIAL ON)
# Seeds that once failed. They reproduce those histories as long as plan.cc draws the same random numbers.
foreach(seed 101814 357811 371136 675520)
  add_test(NAME sim_seed_${seed} COMMAND sim --replay ${seed})
  set_tests_properties(sim_seed_${seed} PROPERTIES LABELS sim)
endforeach()
foreach(seed 8742 9234 17518)
  add_test(NAME sim_mixed_seed_${seed} COMMAND sim --only mixed --replay ${seed})
  set_tests_properties(sim_mixed_seed_${seed} PROPERTIES LABELS sim)
endforeach()
foreach(seed 228)
  add_test(NAME sim_mixed_cluster_seed_${seed} COMMAND sim --only mixed --cluster --replay ${seed})
  set_tests_properties(sim_mixed_cluster_seed_${seed} PROPERTIES LABELS sim)
endforeach()
foreach(seed 5514 16980)
  add_test(NAME sim_cluster_seed_${seed} COMMAND sim --cluster --replay ${seed})
  set_tests_properties(sim_cluster_seed_${seed} PROPERTIES LABELS sim)
endforeach()
