# Always from the source tree, so that a build with mutations shares Cargo's output with the others.
queen_add_rust_library(queen_rust ${PROJECT_SOURCE_DIR}/src)

foreach(group ${QUEEN_GROUPS})
  add_subdirectory(${group})
endforeach()

if(QUEEN_COVERAGE)
  # The modules that scripts/coverage_sim reports on. The others are reused from the compiler cache.
  foreach(module machine qlog store sink sink_format sink_runtime table maintenance lake_history mirror)
    target_compile_options(queen_${module} PRIVATE --coverage -fprofile-update=single)
  endforeach()
endif()

# The code that runs for every message is many small functions, which GCC inlines only at -O3.
foreach(module base json store machine schema lake latest_format)
  target_compile_options(queen_${module} PRIVATE ${QUEEN_HOT_PATH_OPTIONS})
endforeach()

# The libraries in which the workloads of bench/broker/train.py spend their time.
queen_use_profile(queen
  beast queen_api queen_base queen_broker queen_disk queen_http queen_json queen_kafka queen_lake
  queen_machine queen_maintenance queen_mirror queen_qlog queen_query queen_record_batch queen_replica queen_request
  queen_sink queen_sink_format queen_sink_runtime queen_store queen_table queen_wire)

queen_reuse_headers(broker_headers
  queen queen_advice queen_api queen_app queen_broker queen_catalog queen_cli queen_cli_commands
  queen_kafka queen_lake_history queen_ops queen_placement queen_connector queen_postgres queen_proxy queen_request queen_sink)
if(BUILD_TESTING)
  queen_reuse_headers(broker_test_headers
    advice_tests api_tests app_tests broker_tests catalog_tests connector_tests kafka_tests ops_tests placement_tests postgres_tests
    proxy_tests request_tests sink_tests)
endif()

# The loader searches the libraries in order for every symbol. Protobuf's target lists about 80 that the programs do not
# call, and they would precede the standard libraries.
foreach(program queen queenctl queenctl-full)
  target_link_options(${program} PRIVATE LINKER:--as-needed)
endforeach()
