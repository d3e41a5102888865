queen_add_module(auth
  envelope.cc
  payload_cipher.cc)
target_link_libraries(queen_auth
  PUBLIC queen_base
  PRIVATE OpenSSL::Crypto simdjson::simdjson)

if(BUILD_TESTING)
  queen_add_unit_tests(auth
    tests/payload_cipher_test.cc)
endif()
