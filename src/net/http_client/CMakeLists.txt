queen_add_module(http_client
  async_client.cc
  client.cc
  link_local.cc
  supervisor.cc
  system_bundle.cc
  transfer.cc)
target_link_libraries(queen_http_client
  PUBLIC queen_base
  PRIVATE Boost::headers CURL::libcurl)

if(BUILD_TESTING)
  queen_add_unit_tests(http_client
    tests/client_test.cc
    tests/policy_test.cc
    tests/supervisor_test.cc
    tests/tls_server.cc)
  target_link_libraries(http_client_tests PRIVATE CURL::libcurl OpenSSL::SSL OpenSSL::Crypto)
endif()
