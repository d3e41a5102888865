// The requests to one endpoint, signed as https://www.standardwebhooks.com says.
#pragma once

#include <memory>
#include <span>
#include <stop_token>
#include <string>
#include <vector>

#include "connector/model/status.h"
#include "connector/service/event_loop.h"
#include "http_client/async_client.h"
#include "query/message.h"
#include "webhook/document.h"
#include "webhook/settings.h"

namespace queen::webhook {

enum class Code : std::uint8_t {
  connection,      // no response
  egress,          // the host has an address that the connector may not reach
  authentication,  // 401 or 403
  endpoint,        // any other status
  throttled,       // the endpoint has asked for a pause
  // As in connector::Code.
  unseal,
  refused,
  broker,
  restored,
  setting,
};
BOOST_DESCRIBE_ENUM(Code, connection, egress, authentication, endpoint, throttled, unseal, refused, broker,
                    restored, setting)

// The body of a request, and its `webhook-id`, which depends on nothing but the messages.
struct Payload {
  std::string id, body;
  bool is_probe = false;
};

// What has become of a request.
struct Response {
  int status = 0;       // 0 if there was none
  bool is_sent = true;  // the endpoint may have seen the body
  std::int64_t retry_after_us = 0;
  Code code = Code::endpoint;
  std::string error = {};  // such as "HTTP 500"; it has nothing that the endpoint has written

  bool is_accepted() const { return status >= 200 && status < 300; }
  connector::Failure failure(std::string_view consequence) const;
};

// Returns which addresses the document may reach.
http_client::Networks networks_for(const Document& document, connector::Reach reach,
                                   const Settings& settings);

// Use it on the loop's thread.
class Endpoint {
 public:
  // The references outlive it. It works until `stop` is requested, which must be on the loop's thread.
  Endpoint(connector::EventLoop& loop, const Document& document, std::string_view secret,
           std::stop_token stop);

  connector::RunResult<void> open(http_client::Networks networks, const Settings& settings);
  // Must run for any request to end. Returns after the stop.
  Task<void> run();

  // Takes some of the first `messages`, which are of one partition, and leaves those in `messages`.
  Payload payload_of(std::string_view partition, std::span<const query::Message>& messages) const;
  // Returns a request without a message, which shows whether the endpoint works.
  Payload probe(const Uuid& id) const;
  Task<Response> send(const Payload& payload);

 private:
  struct Cancel {
    Endpoint& endpoint;
    void operator()() const { endpoint.watch_.close(); }
  };
  http_client::Request request_of(const Payload& payload) const;

  connector::EventLoop& loop_;
  const HttpDocument& document_;
  std::vector<Bytes> keys_;
  std::vector<std::string> fixed_headers_;
  std::unique_ptr<http_client::AsyncClient> client_;
  connector::SocketWatch watch_{loop_};
  const std::stop_token stop_;
  const std::stop_callback<Cancel> on_stop_{stop_, Cancel{*this}};
};

}  // namespace queen::webhook
