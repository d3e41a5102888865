queen_add_module(webhook
  delivery.cc
  document.cc
  endpoint.cc
  engine.cc
  settings.cc)
target_link_libraries(queen_webhook
  PUBLIC queen_connector queen_http_client
  PRIVATE beast queen_config queen_crypto Boost::url OpenSSL::Crypto)
