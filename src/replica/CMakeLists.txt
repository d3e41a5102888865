queen_add_module(replica
  local/local_replicator.cc)
target_link_libraries(queen_replica PUBLIC queen_qlog queen_store)

if(BUILD_TESTING)
  queen_add_unit_tests(replica
    tests/local_replicator_test.cc)
endif()
