queen_add_module(crypto
  envelope.cc
  hmac.cc
  payload_cipher.cc)
target_link_libraries(queen_crypto
  PUBLIC queen_base
  PRIVATE OpenSSL::Crypto PkgConfig::sodium)

if(BUILD_TESTING)
  queen_add_unit_tests(crypto
    tests/hmac_test.cc
    tests/payload_cipher_test.cc)
endif()
