#include "api/relayed.h"

#include "api/route.h"
#include "auth/broker_guard.h"
#include "base/time_units.h"
#include "wire/binary.h"

namespace queen::api {
namespace {

using placement::Relay;
using placement::RelayService;

// Only a last resort: the serving node enforces the request's deadline, and the relay notices if it fails.
constexpr std::int64_t kRelayedRequestUs = 10 * kMinuteUs;

struct RelayedField {
  std::string_view name, value;
};
BOOST_DESCRIBE_STRUCT(RelayedField, (), (name, value))

struct RelayedRequestHead {
  Guarded guarded{};
  std::uint8_t method = 0;
  bool over_tls = false;
  std::string_view path, query, peer_address, tenant;
  std::vector<std::string> ignored_headers;
  std::vector<RelayedField> headers{};
};
BOOST_DESCRIBE_STRUCT(RelayedRequestHead, (),
                      (guarded, method, over_tls, path, query, peer_address, tenant, ignored_headers,
                       headers))

struct RelayedResponseHead {
  std::uint16_t status = 0;
  std::string_view content_type;
  std::vector<RelayedField> headers{};
};
BOOST_DESCRIBE_STRUCT(RelayedResponseHead, (), (status, content_type, headers))

struct RulesQuestion {
  std::string tenant, subject;
  bool barrier = false;
};
BOOST_DESCRIBE_STRUCT(RulesQuestion, (), (tenant, subject, barrier))

// The head follows the body, which therefore stays in its buffer.
Bytes append_relayed_head(Bytes body, const auto& head) {
  const std::size_t body_bytes = body.size();
  wire::append_binary(body, head);
  append_le(body, static_cast<std::uint32_t>(body_bytes));
  return body;
}

// Returns the size of the body.
std::optional<std::size_t> read_relayed_head(BytesView bytes, auto& head) {
  if (bytes.size() < sizeof(std::uint32_t)) return std::nullopt;
  const std::size_t end = bytes.size() - sizeof(std::uint32_t), start = load_le<std::uint32_t>(&bytes[end]);
  if (start > end || !wire::read_binary(bytes.substr(start, end - start), head)) return std::nullopt;
  return start;
}

Guarded guard_of(const Request& request) {
  if (request.policy() != nullptr) return Guarded::by_proxy;
  const http::Principal* sender = request.http.principal.get();
  return sender != nullptr && sender->internal ? Guarded::none : Guarded::by_broker;
}

// The serving node keeps its own charges, and the tenant's, until the client has the response.
Task<RequestResult<http::Response>> call_other_node(const Request& request, Relay::Call call) {
  call.deadline_mono_us = request.context->clock.mono_us() + kRelayedRequestUs;
  ResponseBudget& budget = *request.settings().responses;
  // Check the budget before a pop is relayed, and not when its response arrives: with autoAck, that response
  // has the only copy of its messages, and must not be dropped.
  const Permission& permission = request.route.permission;
  const bool pops = request.route.is_pop();
  if (pops && !budget.admits_write_result(UINT64_MAX)) co_return response_budget_error();
  auto answer = co_await request.settings().relay->call(std::move(call));
  if (!answer) co_return std::move(answer).error();
  http::Undelivered lost(std::move(answer->undelivered));
  auto response = decode_relayed_response(std::move(answer->body));
  if (!response)
    co_return RequestError{ErrorCode::outcome_unknown, "the response of another node is malformed"};
  const std::size_t bytes = response->body.size();
  if (permission.access == Access::read_only && !budget.admits(bytes)) co_return response_budget_error();
  if (!pops && !budget.admits_write_result(bytes)) co_return dropped_result_error();
  if (bytes >= ResponseBudget::kChargedBytesMin)
    lost.run = [run = std::move(lost.run), charge = budget.charge(bytes)]() mutable {
      if (run) run();
    };
  if (lost.run) response->undelivered = std::make_shared<http::Undelivered>(std::move(lost.run));
  co_return *std::move(response);
}

void serve_http(const Contexts& contexts, const Api::Listeners& listeners, Relay::Incoming in) {
  auto request = decode_relayed_request(std::move(in.request));
  SharedContext context = contexts.find(in.group);
  if (!request || !context) return in.respond(std::nullopt, nullptr);
  request->http.relayed = std::move(context);
  http::Server* listener = request->guarded == Guarded::by_proxy ? listeners.proxy : listeners.broker;
  if (request->guarded != Guarded::none && listener == nullptr) return in.respond(std::nullopt, nullptr);
  auto done = [respond = std::move(in.respond)](http::Response response) mutable {
    UniqueFunction<void()> undelivered =
        response.undelivered ? std::move(response.undelivered->run) : nullptr;
    respond(encode_relayed(std::move(response)), std::move(undelivered));
  };
  if (request->guarded != Guarded::none)
    return listener->serve_relayed(std::move(request->http), std::move(in.cancelled), std::move(done));
  const http::Handler& handler = *listeners.routes.match(request->http);
  handler(std::move(request->http), http::Responder::to_callback(std::move(done)));
}

Task<void> serve_rules(SharedContext context, Relay::Incoming in) {
  RulesQuestion question;
  if (!context || !wire::read_binary(in.request, question)) co_return in.respond(std::nullopt, nullptr);
  if (question.barrier) {
    const auto current = co_await context->broker.queries().barrier();
    if (!current) co_return in.respond(std::nullopt, nullptr);
  }
  co_await resume_on(context->broker.queries());
  in.respond(
      wire::to_binary(request::AccessRules::stored(context->broker, question.tenant, question.subject)),
      nullptr);
}

// Passes the rules of the default tenant from a guard's wait to its second decision. Thread-safe.
class FetchedRules {
 public:
  void put(const std::string& subject, request::AccessRules::Stored rules, std::int64_t now_us) {
    const MutexLock lock(mutex_);
    std::erase_if(by_subject_, [now_us](const auto& one) { return one.second.first <= now_us; });
    by_subject_[subject] = {now_us + kSecondUs, std::move(rules)};
  }
  std::optional<request::AccessRules::Stored> find(const std::string& subject, std::int64_t now_us) {
    const MutexLock lock(mutex_);
    const auto found = by_subject_.find(subject);
    if (found == by_subject_.end() || found->second.first <= now_us) return std::nullopt;
    return found->second.second;
  }

 private:
  Mutex mutex_;
  std::map<std::string, std::pair<std::int64_t, request::AccessRules::Stored>> by_subject_
      GUARDED_BY(mutex_);  // with expiry
};

}  // namespace

Bytes encode_relayed(const http::Request& head, Bytes body, Guarded guarded, std::string_view tenant) {
  constexpr std::size_t kUsualFieldsMax = 12, kUsualHeadBytesMax = 512;
  RelayedRequestHead out{guarded,
                         static_cast<std::uint8_t>(head.method),
                         head.over_tls,
                         head.path,
                         head.query,
                         head.peer_address,
                         guarded == Guarded::none ? tenant : head.tenant_header,
                         head.ignored_headers};
  out.headers.reserve(kUsualFieldsMax);
  head.headers.for_each(
      [&out](std::string_view name, std::string_view value) { out.headers.push_back({name, value}); });
  body.reserve(body.size() + kUsualHeadBytesMax);
  return append_relayed_head(std::move(body), out);
}

std::optional<RelayedRequest> decode_relayed_request(Bytes bytes) {
  constexpr std::size_t kBodySpareBytes = 64;  // see http::Request::body
  RelayedRequestHead head;
  const auto body_bytes = read_relayed_head(bytes, head);
  if (!body_bytes || Method{head.method} > Method::other) return std::nullopt;
  http::Request out;
  out.method = Method{head.method};
  out.over_tls = head.over_tls;
  out.path = head.path;
  out.query = head.query;
  out.peer_address = head.peer_address;
  out.ignored_headers = std::move(head.ignored_headers);
  for (const auto& [name, value] : head.headers) out.headers.add(name, value);
  if (head.guarded == Guarded::none)
    out.principal = http::Principal::of_node(std::string(head.tenant));
  else
    out.tenant_header = head.tenant;
  bytes.resize(*body_bytes);
  bytes.reserve(*body_bytes + kBodySpareBytes);
  out.body = std::move(bytes);
  return RelayedRequest{std::move(out), head.guarded};
}

Bytes encode_relayed(http::Response response) {
  RelayedResponseHead head{static_cast<std::uint16_t>(response.status), response.content_type};
  for (const auto& [name, value] : response.headers) head.headers.push_back({name, value});
  return append_relayed_head(std::move(response.body), head);
}

std::optional<http::Response> decode_relayed_response(Bytes bytes) {
  RelayedResponseHead head;
  const auto body_bytes = read_relayed_head(bytes, head);
  if (!body_bytes || head.status < 200 || head.status > 599) return std::nullopt;
  http::Response out{head.status};
  if (head.content_type != out.content_type) {
    out.content_type = {};  // it cannot own a text
    if (!head.content_type.empty()) out.headers.emplace_back("Content-Type", head.content_type);
  }
  for (const auto& [name, value] : head.headers) out.headers.emplace_back(name, value);
  bytes.resize(*body_bytes);
  out.body = std::move(bytes);
  return out;
}

Task<void> relay_request(std::shared_ptr<Request> request, std::size_t group, NodeId node) {
  constexpr std::size_t kPollBodyBytesMax = 4 << 10;
  Relay::Call call{.service = RelayService::http, .group = group, .node = node};
  std::optional<std::stop_callback<UniqueFunction<void()>>> on_shutdown;
  // Only a long poll with a small body is cancelled when its client leaves. on_disconnect() ends the charge
  // for the body, but the relay keeps the body in memory.
  if (request->route.may_long_poll() && request->http.body.size() <= kPollBodyBytesMax) {
    const std::stop_source ended;
    const auto end = [ended] { std::stop_source(ended).request_stop(); };
    call.cancelled = ended.get_token();
    request->responder.on_disconnect(end);
    on_shutdown.emplace(request->context->stopping.get_token(), end);
  }
  call.request = encode_relayed(request->http, std::exchange(request->http.body, {}), guard_of(*request),
                                request->tenant);
  auto response = co_await call_other_node(*request, std::move(call));
  if (!response) co_return request->responder.send(request->route.render_error(response.error()));
  request->responder.drop_filters();  // the serving node has metered and audited it
  request->responder.send(*std::move(response));
}

Task<http::Response> relay_copy(const Request& request, std::size_t group) {
  Relay::Call call{RelayService::http, group,
                   encode_relayed(request.http, request.http.body, Guarded::none, request.tenant)};
  auto response = co_await call_other_node(request, std::move(call));
  if (!response) co_return request.route.render_error(response.error());
  // Drop the other node's report of ignored input, because this node adds its own.
  std::erase_if(response->headers, [](const auto& header) { return header.first == "Queen-Ignored"; });
  co_return *std::move(response);
}

Task<RequestResult<request::AccessRules::Stored>> fetch_rules(Relay& relay, Clock& clock, std::size_t group,
                                                              std::string tenant, std::string subject,
                                                              ReadBarrier barrier) {
  const RulesQuestion question{std::move(tenant), std::move(subject), barrier == ReadBarrier::yes};
  Relay::Call call{RelayService::rules, group, wire::to_binary(question), clock.mono_us() + 5 * kSecondUs};
  const auto answer = co_await relay.call(std::move(call));
  if (!answer) co_return answer.error();
  request::AccessRules::Stored rules;
  if (!wire::read_binary(answer->body, rules))
    co_return RequestError{ErrorCode::internal, "the response of another node is malformed"};
  co_return rules;
}

void Api::serve_relayed(const Listeners& listeners) const {
  Relay* relay = parts_.settings.relay;
  if (relay == nullptr) return;
  relay->serve(RelayService::http, [contexts = contexts_, listeners](Relay::Incoming in) {
    serve_http(*contexts, listeners, std::move(in));
  });
  relay->serve(RelayService::rules, [contexts = contexts_](Relay::Incoming in) {
    SharedContext context = contexts->find(in.group);
    start(serve_rules(std::move(context), std::move(in)));
  });
}

auth::NodeRights Api::node_rights() const {
  const std::size_t group = contexts_->tenants().group_of(kDefaultTenant);
  const auto fetched = std::make_shared<FetchedRules>();
  const auto find = [this, group, fetched](const auth::Identity& token,
                                           bool retried) -> std::optional<auth::Rights> {
    request::AccessRules& rules = *parts_.settings.rules;
    const std::int64_t now_us = parts_.clock.mono_us();
    if (const SharedContext context = serving_context(*contexts_, group))
      return rules.rights_of(context->broker, kDefaultTenant, &token, now_us);
    const auto stored = retried ? fetched->find(token.subject, now_us) : std::nullopt;
    return stored ? std::optional(rules.rights_of(*stored, token)) : std::nullopt;
  };
  const auto fetch = [this, group, fetched](const std::string& subject, UniqueFunction<void()> done) {
    start(fetch_rules(*parts_.settings.relay, parts_.clock, group, std::string(kDefaultTenant), subject,
                      ReadBarrier::no),
          [fetched, subject, &clock = parts_.clock,
           done = std::move(done)](RequestResult<request::AccessRules::Stored> rules) mutable {
            if (rules) fetched->put(subject, *std::move(rules), clock.mono_us());
            done();
          });
  };
  return {find, fetch};
}

}  // namespace queen::api
