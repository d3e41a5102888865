queen_add_module(ops
  ops.cc
  prometheus.cc
  state_metrics.cc)
target_link_libraries(queen_ops PUBLIC queen_auth queen_broker queen_ephemeral queen_http queen_json)

if(BUILD_TESTING)
  queen_add_unit_tests(ops
    tests/ops_test.cc
    tests/prometheus_test.cc)
endif()
