queen_add_module(app
  boot_remedy.cc
  brokers.cc
  exposure.cc
  heap_trimmer.cc
  join.cc
  connectors.cc
  node.cc
  process.cc
  restart.cc
  security.cc
  settings.cc
  start_log.cc)
target_link_libraries(queen_app PUBLIC queen_advice queen_api queen_catalog queen_crypto queen_config queen_connector queen_dashboard queen_kafka queen_ops queen_peer queen_postgres queen_proxy queen_sink queen_webhook)
target_link_libraries(queen_app PRIVATE beast)  # for the connectors' event loop
target_compile_definitions(queen_app PUBLIC QUEEN_VERSION="${PROJECT_VERSION}")

add_executable(queen main.cc)
target_link_libraries(queen PRIVATE queen_app CLI11::CLI11)
install(TARGETS queen)

if(BUILD_TESTING)
  queen_add_unit_tests(app
    tests/boot_remedy_test.cc
    tests/every_setting_test.cc
    tests/group_settings_test.cc
    tests/heap_trimmer_test.cc
    tests/memory_limit_test.cc
    tests/exposure_test.cc
    tests/settings_test.cc)
endif()
