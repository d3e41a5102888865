// The document of an HTTP delivery (docs/reference/http-delivery.md).
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "connector/model/document.h"
#include "connector/model/where.h"
#include "wire/json.h"

namespace queen::webhook {

inline constexpr std::string_view kEngineName = "http";

// What is sealed. A request may leave out either, which then keeps its stored value.
struct Credentials {
  static constexpr std::array kFields{
      wire::field("secrets",
                  "The keys that sign each request: one, or two during a rotation. Never returned.")
          .range(0, 2)
          .expected("a list of at most 2 strings"),
      wire::field("headers",
                  "Sent with each request, such as Authorization. Only their names are returned.")};
  wire::Omitted<std::vector<std::string>> secrets{};
  wire::Omitted<std::map<std::string, std::string>> headers{};
};
BOOST_DESCRIBE_STRUCT(Credentials, (), (secrets, headers))

struct HttpEndpoint : Credentials {
  static constexpr std::array kFields{
      wire::field("url", "http or https, without a user or password.").required().range(1, 4'096),
      wire::field("ca_cert", "PEM: the authorities for https, in place of the system's.").range(1, 65'536),
      wire::field("timeout_seconds", "For one request.").range(1, 300).in_seconds(),
      wire::field("secrets_set", "How many secrets are stored. Ignored in a request.").range(0, 2),
      wire::field("header_names", "Of the stored headers. Ignored in a request.")};
  std::string url;
  wire::Omitted<std::string> ca_cert{};
  std::int32_t timeout_seconds = 15;
  std::uint32_t secrets_set = 0;
  std::vector<std::string> header_names = {};
};
BOOST_DESCRIBE_STRUCT(HttpEndpoint, (Credentials), (url, ca_cert, timeout_seconds, secrets_set, header_names))

enum class HttpSubscription : std::uint8_t { all, new_ };
BOOST_DESCRIBE_ENUM(HttpSubscription, all, new_)

struct HttpSink {
  static constexpr std::array kFields{
      wire::field("queue").required().non_empty(),
      wire::field("consumer_group", "By default http-<name>.").non_empty(),
      wire::field("subscription_mode", "Where a new consumer group starts."),
      wire::field("where", "Delivers only the messages that match."),
      wire::field("batch", "Above 1, the body is a list of up to this many messages of one partition.")
          .range(1, 1'000),
      wire::field("concurrency", "The most requests at a time, each for another partition.").range(1, 256)};
  std::string queue;
  std::string consumer_group = {};
  HttpSubscription subscription_mode = HttpSubscription::all;
  wire::Omitted<connector::Where> where{};
  std::uint32_t batch = 1, concurrency = 8;
};
BOOST_DESCRIBE_STRUCT(HttpSink, (), (queue, consumer_group, subscription_mode, where, batch, concurrency))

enum class HttpKind : std::uint8_t { sink };
BOOST_DESCRIBE_ENUM(HttpKind, sink)
enum class HttpEngineName : std::uint8_t { http };
BOOST_DESCRIBE_ENUM(HttpEngineName, http)

struct HttpDocument {
  static constexpr std::array kFields{wire::field("engine").required(), wire::field("endpoint").required(),
                                      wire::field("sink").required()};
  HttpKind kind = HttpKind::sink;
  bool enabled = true;
  HttpEngineName engine = HttpEngineName::http;
  HttpEndpoint endpoint{};
  HttpSink sink{};
};
BOOST_DESCRIBE_STRUCT(HttpDocument, (), (kind, enabled, engine, endpoint, sink))

// A request may have what a response adds to the document.
struct HttpRequest : HttpDocument {
  static constexpr std::array kFields{wire::field("name", "Ignored."), wire::field("updated_at", "Ignored."),
                                      wire::field("deleting", "Ignored."), wire::field("status", "Ignored."),
                                      wire::field("secret_changed", "Ignored.")};
  wire::Omitted<JsonValue> name{}, updated_at{}, deleting{}, status{}, secret_changed{};
};
BOOST_DESCRIBE_STRUCT(HttpRequest, (HttpDocument), (name, updated_at, deleting, status, secret_changed))

// The connector::Document::settings of this engine.
struct Document {
  HttpDocument fields;  // with every default, and without credentials
  std::string host;     // an IPv6 address has no brackets
  std::uint16_t port = 0;
  bool keeps_secrets = false, keeps_headers = false;  // the request has left them out
};
const Document& settings_of(const connector::Document& document);

// Errors: invalid_connector, without any part of a credential or of the URL.
RequestResult<connector::ParsedDocument> parse_document(std::string_view name, HttpDocument fields);
// Returns `sent` with the counts and names of the credentials that it keeps from `stored`.
connector::Document complete_document(connector::Document sent, const connector::Document& stored);

// A secret is the JSON of Credentials, or empty if they have nothing.
Credentials credentials_of(std::string_view secret);
std::string complete_secret(std::string_view sent, std::string_view stored);
// Returns the key in a secret of the form `whsec_<base64>`.
std::optional<Bytes> signing_key(std::string_view secret);

}  // namespace queen::webhook
