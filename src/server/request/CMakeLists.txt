queen_add_module(request
  access_rules.cc
  deadlines.cc
  derived_labels.cc
  key_names.cc
  names.cc
  request_policy.cc
  topic_placement.cc)
target_link_libraries(queen_request PUBLIC queen_auth queen_broker queen_http queen_json PRIVATE queen_wire)

if(BUILD_TESTING)
  queen_add_unit_tests(request
    tests/access_rules_test.cc
    tests/deadlines_test.cc)
endif()
