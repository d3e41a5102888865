#include "webhook/endpoint.h"

#include <fcntl.h>
#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "base/time_units.h"
#include "connector/model/host_patterns.h"
#include "crypto/hmac.h"
#include "wire/content.h"

namespace queen::webhook {
namespace {

// A batch ends before the message that would take its body above this. Many servers refuse more.
constexpr std::size_t kBatchBytesMax = 1 << 20;
// A response is read only so that its connection can be kept. A longer one closes that.
constexpr std::size_t kResponseBytesMax = 64 << 10;
constexpr std::int64_t kRetryAfterSecondsMax = 86'400;

struct DeliveredMessage {
  Uuid id;
  std::string_view transaction_id;
  std::optional<Uuid> trace_id;
  std::string_view queue, partition;
  std::uint64_t offset = 0;
  wire::Instant created_at;
  JsonValue data;
  wire::ContentFields content;
  static constexpr std::array kFields{wire::field("content").flatten()};
};
BOOST_DESCRIBE_STRUCT(DeliveredMessage, (),
                      (id, transaction_id, trace_id, queue, partition, offset, created_at, data, content))

void write_message(JsonWriter& out, std::string_view queue, std::string_view partition,
                   const query::Message& message) {
  const MessageContent content = MessageContent::of(message.payload);
  wire::write(out, DeliveredMessage{.id = message.id,
                                    .transaction_id = message.transaction_id,
                                    .trace_id = message.trace_id,
                                    .queue = queue,
                                    .partition = partition,
                                    .offset = message.offset,
                                    .created_at = message.ts_us,
                                    .data = {.text = content.json()},
                                    .content = wire::ContentFields::of(content)});
}

Response response_with(int status, std::int64_t retry_after_s) {
  Response out{
      .status = status,
      .retry_after_us = std::clamp<std::int64_t>(retry_after_s, 0, kRetryAfterSecondsMax) * kSecondUs};
  if (out.is_accepted()) return out;

  out.code = status == 401 || status == 403 ? Code::authentication : Code::endpoint;
  out.error =
      fmt::format("HTTP {}{}", status, status / 100 == 3 ? ", a redirect, which is not followed" : "");
  return out;
}

Response response_of(const std::expected<http_client::Response, http_client::Failure>& result) {
  using enum http_client::FailureKind;
  constexpr int kFirstFinalStatus = 200;
  if (result) return response_with(result->status, result->retry_after_s);

  // The status counts, also if the rest of the response is slow or broken.
  const http_client::Failure& failure = result.error();
  if (failure.status >= kFirstFinalStatus) return response_with(failure.status, failure.retry_after_s);
  return {.is_sent = failure.request_sent && (failure.kind == timeout || failure.kind == other),
          .code = failure.kind == forbidden_address ? Code::egress : Code::connection,
          .error = "no response: " + failure.summary};
}

}  // namespace

connector::Failure Response::failure(std::string_view consequence) const {
  return {.code = code, .message = fmt::format("{}; {}", error, consequence)};
}

http_client::Networks networks_for(const Document& document, connector::Reach reach,
                                   const Settings& settings) {
  const bool is_trusted = reach == connector::Reach::administrator ||
                          connector::lists_host(settings.private_endpoints, document.host, document.port);
  return is_trusted ? http_client::Networks::any : http_client::Networks::public_only;
}

Endpoint::Endpoint(connector::EventLoop& loop, const Document& document, std::string_view secret,
                   std::stop_token stop)
    : loop_(loop),
      document_(document.fields),
      fixed_headers_{"Content-Type: application/json", "Expect:"},
      stop_(std::move(stop)) {
  const Credentials credentials = credentials_of(secret);
  if (credentials.secrets)
    for (const std::string& one : *credentials.secrets) keys_.push_back(signing_key(one).value());
  if (credentials.headers)
    for (const auto& [name, value] : *credentials.headers)
      fixed_headers_.push_back(fmt::format("{}: {}", name, value));
}

connector::RunResult<void> Endpoint::open(http_client::Networks networks, const Settings& settings) {
  // The administrator too must not hand the cloud's metadata service to whoever can push.
  const http_client::Policy policy{.chosen_by = http_client::Chooser::tenant,
                                   .ca_file = settings.ca_file,
                                   .ca_pem = document_.endpoint.ca_cert.value_or(""),
                                   .networks = networks};
  client_ = http_client::AsyncClient::open({.policy = policy}, document_.sink.concurrency);

  boost::scope::unique_fd watched(client_ ? ::fcntl(client_->descriptor(), F_DUPFD_CLOEXEC, 0) : -1);
  if (watched && watch_.watch(std::move(watched))) return {};
  return connector::Failure{.code = Code::refused,
                            .message = "the node has no file descriptors left; raise its limit"};
}

Task<void> Endpoint::run() {
  while (!stop_.stop_requested()) {
    co_await watch_.readable(kMinuteUs);
    client_->advance();
  }
  client_->cancel_all();
}

Payload Endpoint::payload_of(std::string_view partition, std::span<const query::Message>& messages) const {
  INVARIANT(!messages.empty(), "a request to {} has no message", document_.sink.queue);
  const bool is_list = document_.sink.batch > 1;

  Payload out;
  JsonWriter json(out.body);
  if (is_list) json.open('[');
  std::size_t count = 0;
  do {
    write_message(json, document_.sink.queue, partition, messages[count++]);
  } while (count < std::min<std::size_t>(messages.size(), document_.sink.batch) &&
           out.body.size() + messages[count].rendered_bytes() <= kBatchBytesMax);
  if (is_list) json.close(']');
  messages = messages.first(count);

  // A receiver drops a request whose id it has seen, so a batch with other messages must have another id.
  Bytes ids;
  for (const query::Message& message : messages) ids += message.id.view();
  out.id = count == 1 ? messages.front().id.str() : Uuid{xxh3_128(ids).canonical}.str();
  return out;
}

Payload Endpoint::probe(const Uuid& id) const {
  return {.id = id.str(), .body = document_.sink.batch > 1 ? "[]" : R"({"probe":true})", .is_probe = true};
}

http_client::Request Endpoint::request_of(const Payload& payload) const {
  const std::int64_t seconds = loop_.clock().wall_us() / kSecondUs;
  http_client::Request request{.method = "POST",
                               .url = document_.endpoint.url,
                               .headers = fixed_headers_,
                               .body = payload.body,
                               .response_bytes_max = kResponseBytesMax,
                               .timeout_ms = document_.endpoint.timeout_seconds * kSecondUs / kMsUs};
  request.headers.push_back("webhook-id: " + payload.id);
  request.headers.push_back(fmt::format("webhook-timestamp: {}", seconds));
  if (payload.is_probe) request.headers.emplace_back("queen-probe: true");
  if (keys_.empty()) return request;

  const std::string signed_text = fmt::format("{}.{}.{}", payload.id, seconds, payload.body);
  std::string& signatures = request.headers.emplace_back("webhook-signature:");
  for (const Bytes& key : keys_) append_base64(signatures += " v1,", crypto::hmac_sha256(key, signed_text));
  return request;
}

Task<Response> Endpoint::send(const Payload& payload) {
  if (stop_.stop_requested())
    co_return Response{.is_sent = false, .code = Code::connection, .error = "stopped"};

  co_return co_await completion<Response>([this, &payload](Completer<Response> done) {
    client_->send(request_of(payload), [this, done = std::move(done)](const auto& result) mutable {
      loop_.post(
          [done = std::move(done), response = response_of(result)]() mutable { done(std::move(response)); });
    });
  });
}

}  // namespace queen::webhook
