queen_add_module(placement
  agent.cc
  balancer.cc
  lag.cc
  local_replica.cc
  map.cc
  map_store.cc
  move_watch.cc
  reconcile.cc
  relay.cc
  relay_link.cc
  settings.cc)
target_link_libraries(queen_placement PUBLIC queen_broker)

if(BUILD_TESTING)
  queen_add_unit_tests(placement
    tests/balancer_test.cc
    tests/relay_test.cc)
endif()
