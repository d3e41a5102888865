queen_add_module(ephemeral
  engine.cc
  message_id.cc
  partition_data.cc
  cluster/calls.cc
  cluster/host.cc
  cluster/owners.cc
  cluster/router.cc
  detail/ring.cc
  detail/state.cc
  detail/transfer.cc
  detail/waiting.cc)
target_link_libraries(queen_ephemeral PUBLIC queen_base PRIVATE Boost::headers msgpack-cxx)
# Its adaptors for all structs and enums must not apply to other files.
set_source_files_properties(cluster/calls.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

if(BUILD_TESTING)
  queen_add_unit_tests(ephemeral
    tests/calls_test.cc
    tests/cluster_test.cc
    tests/engine_random_test.cc
    tests/engine_test.cc
    tests/reservation_test.cc)
endif()
