queen_add_module(advice
  connector_rules.cc
  lake_rules.cc
  node_rules.cc
  placement_rules.cc
  queue_rules.cc
  routes.cc
  rules.cc)
target_link_libraries(queen_advice PUBLIC queen_catalog)

if(BUILD_TESTING)
  queen_add_unit_tests(advice tests/rules_test.cc)
endif()
