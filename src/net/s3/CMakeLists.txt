queen_add_module(s3
  detail/aws_defaults.cc
  detail/client.cc
  digests.cc
  detail/directory.cc
  detail/http_client.cc
  paging.cc
  request_limiter.cc
  detail/call.cc
  detail/call_queue.cc
  detail/errors.cc
  detail/objects.cc
  detail/put_groups.cc
  detail/sdk.cc
  detail/sync_barrier.cc
  detail/transfer.cc
  detail/upload.cc
  detail/xml.cc)
# The headers of the SDK's HTTP client include those of libcurl.
target_link_libraries(queen_s3
  PUBLIC queen_base queen_disk
  PRIVATE queen_http_client aws-cpp-sdk-s3 aws-cpp-sdk-core CURL::libcurl OpenSSL::Crypto)

if(BUILD_TESTING)
  queen_add_unit_tests(s3
    tests/client_fault_test.cc
    tests/client_multipart_test.cc
    tests/client_wire_test.cc
    tests/directory_test.cc
    tests/errors_test.cc
    tests/http_client_test.cc
    tests/memory_store_test.cc
    tests/request_limiter_test.cc
    tests/untrusted_endpoint_test.cc)
  target_link_libraries(s3_tests PRIVATE CURL::libcurl)
endif()
