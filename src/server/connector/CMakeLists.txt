queen_add_module(connector
  model/alarms.cc
  model/context.cc
  model/engine.cc
  model/group_consumer.cc
  model/host_patterns.cc
  model/keys.cc
  model/origin.cc
  model/status.cc
  model/stored.cc
  model/strict_json.cc
  service/editor.cc
  service/event_loop.cc
  service/hooks.cc
  service/metrics.cc
  service/routes.cc
  service/runner.cc
  service/schemas.cc
  service/service.cc
  service/settings.cc
  service/start_wait.cc
  service/supervisor.cc
  service/views.cc)
# `beast` holds the one compiled copy of Asio (src/net/http/CMakeLists.txt). Link it to use service/event_loop.h.
target_link_libraries(queen_connector
  PUBLIC queen_api queen_broker queen_request
  PRIVATE beast queen_config queen_crypto)

if(BUILD_TESTING)
  queen_add_unit_tests(connector
    tests/service_test.cc
    tests/status_test.cc)
  target_link_libraries(connector_tests PRIVATE beast)
endif()
