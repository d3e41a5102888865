queen_add_module(s3
  client.cc
  digests.cc
  link_local.cc
  request_limiter.cc
  sigv4.cc
  detail/call.cc
  detail/errors.cc
  detail/http_engine.cc
  detail/put_call.cc
  detail/read_calls.cc
  detail/request.cc
  detail/transfer.cc
  detail/xml.cc)
target_link_libraries(queen_s3
  PUBLIC queen_base
  PRIVATE CURL::libcurl OpenSSL::Crypto)

if(BUILD_TESTING)
  queen_add_unit_tests(s3
    tests/client_fault_test.cc
    tests/client_multipart_test.cc
    tests/client_wire_test.cc
    tests/errors_test.cc
    tests/memory_store_test.cc
    tests/recording_server.cc
    tests/sigv4_test.cc
    tests/untrusted_endpoint_test.cc
    tests/xml_test.cc)
endif()
