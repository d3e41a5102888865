# libFuzzer targets: `scripts/test fuzz`. They link the same libraries as the unit tests under AddressSanitizer.
add_custom_target(fuzzers)

function(queen_add_fuzzer name)
  add_executable(${name} ${name}.cc)
  target_compile_options(${name} PRIVATE -fsanitize=fuzzer)
  target_link_options(${name} PRIVATE -fsanitize=fuzzer)
  target_link_libraries(${name} PRIVATE ${ARGN})
  add_dependencies(fuzzers ${name})
endfunction()

queen_add_fuzzer(record_scan_fuzz queen_qlog)
queen_add_fuzzer(log_index_fuzz queen_qlog)
queen_add_fuzzer(entry_decode_fuzz queen_machine)
queen_add_fuzzer(command_decode_fuzz queen_machine)
queen_add_fuzzer(store_rows_fuzz queen_store)
queen_add_fuzzer(push_body_fuzz queen_api)
queen_add_fuzzer(binary_body_fuzz queen_api)
queen_add_fuzzer(http_front_fuzz queen_http beast)
queen_add_fuzzer(envelope_fuzz queen_crypto)
queen_add_fuzzer(lake_object_fuzz queen_lake)
queen_add_fuzzer(peer_frames_fuzz queen_peer OpenSSL::SSL)
queen_add_fuzzer(snapshot_message_fuzz queen_replica)
queen_add_fuzzer(peer_message_fuzz queen_broker)

# Not instrumented for coverage: only new behaviour of the broker should make an input interesting.
add_library(request_generator STATIC request_generator.cc)
target_link_libraries(request_generator PUBLIC test_support queen_api simdjson::simdjson)
queen_add_fuzzer(requests_fuzz request_generator crash_support sim_scheduler)
