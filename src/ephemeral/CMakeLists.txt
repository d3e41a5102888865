queen_add_module(ephemeral
  engine.cc
  message_id.cc
  detail/ring.cc
  detail/state.cc
  detail/waiting.cc)
target_link_libraries(queen_ephemeral PUBLIC queen_base)

if(BUILD_TESTING)
  queen_add_unit_tests(ephemeral
    tests/engine_random_test.cc
    tests/engine_test.cc)
endif()
