queen_add_module(wire
  client_forms.cc
  content.cc
  json.cc
  msgpack.cc
  schema.cc)
target_link_libraries(queen_wire PUBLIC queen_json Boost::headers PRIVATE msgpack-cxx)

if(BUILD_TESTING)
  queen_add_unit_tests(wire
    tests/binary_test.cc
    tests/content_test.cc
    tests/json_test.cc)
endif()
