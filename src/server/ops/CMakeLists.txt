queen_add_module(ops
  ops.cc
  prometheus.cc
  recovery_routes.cc)
target_link_libraries(queen_ops PUBLIC queen_api)

if(BUILD_TESTING)
  queen_add_unit_tests(ops
    tests/ops_test.cc
    tests/prometheus_test.cc)
endif()
