#include "api/request.h"

#include "api/route.h"
#include "base/async/fair_pool.h"
#include "base/invariant.h"
#include "broker/pipeline/key_activation.h"
#include "request/derived_labels.h"

namespace queen::api {
namespace {

// At a command's deadline a cluster node reports whether it can have taken effect (`timeout`) or not
// (`no_leader`). The API's own timeout, which cannot tell, must come later.
constexpr std::int64_t kClusterDeadlineGraceUs = 200'000;

std::int64_t with_grace(const Context& context, std::int64_t deadline_us) {
  return deadline_us + (context.broker.cluster() != nullptr ? kClusterDeadlineGraceUs : 0);
}

// Returns how many times the input of a request may be in memory at once. The generated test in
// tests/e2e/protocol/test_inflated_requests.py compares this with what requests take.
//  - Messages: the body, decoded content, frames, and compressed frames, which are then packed for the entry.
//    The log's buffer and the response come after the last two have been freed.
//  - Rows: the body, its parsed form, the command and its spare for a retry, the effect, the planner's
//    overlay, the entry, and the log's buffer or the store.
std::uint64_t copies_of_input(const Request& request) {
  return (request.route.stores_only_messages ? 5U : 8U) + (request.settings().cipher != nullptr ? 1U : 0U) +
         (request.broker().cluster() != nullptr ? 2U : 0U);  // the messages to the leader or two followers
}

RequestError too_many_scans() {
  return {ErrorCode::overloaded, "too many statistics requests of this tenant are waiting"};
}

// Returns null if the pattern has no such parameter.
const std::string* path_parameter(const Request& request, std::string_view name) {
  std::string_view rest = request.route.pattern;
  for (const std::string& value : request.http.params) {
    rest.remove_prefix(rest.find_first_of(":*") + 1);
    if (rest.substr(0, rest.find('/')) == name) return &value;
  }
  return nullptr;
}

}  // namespace

Request::Request(const Route& declared, SharedContext group, http::Request&& received, http::Responder client)
    : route(declared), context(std::move(group)), http(std::move(received)), responder(std::move(client)) {}

bool Request::move_to(std::size_t group) {
  if (group == context->group.number) return true;
  SharedContext other = serving_context(*context->group.all, group);
  if (other) context.swap(other);
  return other != nullptr;
}

const std::string& Request::param(std::string_view name) const {
  const std::string* value = path_parameter(*this, name);
  INVARIANT(value != nullptr, "route {} has no parameter {}", route.pattern, name);
  return *value;
}

std::optional<std::string> Request::find_param(std::string_view name) const {
  const std::string* value = path_parameter(*this, name);
  return value != nullptr ? std::optional(*value) : std::nullopt;
}

std::optional<RequestError> Request::check_path_names() const {
  for (const std::string& name : http.params) {
    if (name.empty()) return bad_request("a name in the path is empty");
    if (!is_utf8(name)) return bad_request("the names in the path must be UTF-8");
  }
  const auto name = [&](std::string_view part) { return find_param(part).value_or(""); };
  if (!request::names_fit(tenant, name("queue"), name("partition"), name("group")))
    return request::name_too_long();
  return std::nullopt;
}

std::string Request::producer() const {
  return request::producer_of(http.principal.get());
}

void Request::report(const IgnoredInput& ignored) {
  if (ignored.empty()) return;
  std::string names = ignored.joined();
  if (context->ignored_warnings.admit(names, context->deadlines.now_us()))
    context->log.warn("request_input_ignored",
                      {{"path", request::quoted_excerpt(http.path)}, {"names", names}});
  responder.add_filter([names = std::move(names)](http::Response& response) {
    response.headers.emplace_back("Queen-Ignored", names);
  });
}

std::optional<RequestError> Request::check_memory() const {
  if (http.body.size() < kLargeRequestBytes) return std::nullopt;
  const broker::ReplicaGauges node = broker().admin().metrics().gauges();
  if (!node.memory_pressure) return std::nullopt;
  return RequestError{
      ErrorCode::memory_pressure,
      fmt::format("this node uses {} MiB of its memory limit of {} MiB; retry later, or raise the "
                  "limit (the cgroup's, or QUEEN_MEMORY_LIMIT_MB)",
                  node.memory_used_bytes >> 20, node.memory_limit_bytes >> 20)};
}

RequestResult<void> Request::reserve() {
  constexpr std::uint64_t kElementBytes = 1536;  // its structures from the parser to the response
  const std::uint64_t copies = copies_of_input(*this);
  const std::uint64_t producer_bytes =
      http.principal ? http.principal->subject.size() : 0;  // in each message
  const Status reserved = responder.reserve(
      http, size.input_bytes + size.result_bytes,
      (copies - 1) * size.input_bytes + size.elements * (kElementBytes + copies * producer_bytes));
  if (reserved) return {};
  return RequestError{reserved.error().code == Errc::busy ? ErrorCode::overloaded : ErrorCode::body_too_large,
                      reserved.error().what};
}

Task<RequestResult<void>> Request::wait_for_memory() {
  constexpr std::int64_t kRetryUs = 5'000;
  RequestResult<void> reserved = reserve();
  if (reserved) co_return {};

  for (const std::int64_t since_us = context->deadlines.now_us(); !reserved; reserved = reserve()) {
    const std::int64_t waited_us = context->deadlines.now_us() - since_us;
    if (reserved.error().code != ErrorCode::overloaded || !responder.keep_waiting(waited_us))
      co_return reserved;
    co_await sleep_for(context->timers, kRetryUs);
  }
  co_return co_await next_step();
}

std::optional<RequestError> Request::load_rights() {
  using enum Touches::Where;
  if (!http.principal) return std::nullopt;
  const auto [where, action] = route.touches;
  const std::size_t home = group_of(tenant);
  const SharedContext rules =
      home == context->group.number ? context : serving_context(*context->group.all, home);
  if (!rules && where == nothing) return std::nullopt;
  if (!rules)
    return RequestError{ErrorCode::unavailable, "this node does not have the tenant's access rules"};
  rights_ =
      settings().rules->rights_of(rules->broker, tenant, http.principal.get(), context->clock.mono_us());
  if (where == results && action == Action::read && restricted()) {
    const std::string queue = http.query_value("queue").value_or(""),
                      group = find_param("group").value_or("");
    const auto names = [](const std::string& name) { return name.empty() ? Names::some() : name; };
    const auto named = Resource::queue(names(queue), Names::some(), names(group));
    if (!(queue + group).empty() && !rights_.allows(action, named)) return authorize(action, named);
  }
  if (where == input || where == results) return std::nullopt;
  return authorize([&](Decision& decision) {
    if (where == cluster) decision.require(action, Resource::cluster());
    if (where == messages) decision.require(action, Resource::messages(param("queue")));
    if (where == path)
      decision.require(action,
                       Resource::queue(find_param("queue"), find_param("partition"), find_param("group")));
  });
}

std::optional<RequestError> Request::authorize(Action action, const Resource& resource) const {
  return authorize([&](Decision& decision) { decision.require(action, resource); });
}

Task<std::optional<RequestError>> Request::authorize_ids(std::function<void(Decision&)> declare) {
  Decision first(rights_);
  declare(first);
  const bool is_certain = !first.refusal() && !first.has_unknown_id();
  if (is_certain || broker().cluster() == nullptr) co_return conclude(first);
  if (auto current = co_await catch_up(); !current) co_return std::move(current).error();
  co_return authorize(declare);
}

std::optional<RequestError> Request::conclude(const Decision& decision) const {
  decided_ = !decision.refusal();
  if (decision.refusal())
    context->audit.refusal(tenant, dynamic_cast<const auth::Principal&>(*http.principal).actor(),
                           http.peer_address, route.pattern, decision.refusal()->error);
  return decision.refusal();
}

std::optional<RequestError> Request::check_decided() const {
  if (!restricted() || decided_) return std::nullopt;
  return RequestError{ErrorCode::internal, "this route has not checked the grants of its caller"};
}

std::optional<RequestError> Request::check_response(const http::Response& response) const {
  // The response of a pop that has messages is sent even if the caller has lost its rights. The pop took them
  // before that, and with autoAck the response has their only copy.
  const bool can_be_withheld = response.items == 0 || route.permission.access == Access::read_only;
  if (abandoned_.stop_requested() && can_be_withheld)
    if (auto accepted = rights_unchanged(); !accepted) return std::move(accepted).error();
  return check_decided();
}

RequestResult<bool> Request::rights_unchanged() const {
  return settings().rules->unchanged(rights_, broker(), tenant, http.principal.get(), context->clock);
}

// A poll that ends early is repeated by its client, and is then decided with the new rights.
void Request::watch_rights() {
  const std::int64_t delay_us = request::AccessRules::recheck_delay_us(http.principal.get(), context->clock);
  const MutexLock lock(recheck_mutex_);
  recheck_ = context->deadlines.add(context->deadlines.now_us() + delay_us, [weak = weak_from_this()] {
    const auto self = weak.lock();
    if (!self) return;
    if (self->rights_unchanged().value_or(false)) return self->watch_rights();
    self->abandoned_.request_stop();
  });
}

std::optional<http::Response> Request::check_policy(const request::RequestSummary& summary) const {
  return policy() != nullptr ? policy()->check(summary) : std::nullopt;
}

std::uint64_t Request::decompressed_limit(std::uint64_t node_max) const {
  return policy() != nullptr ? std::min(node_max, policy()->decompressed_bytes_max) : node_max;
}

std::int64_t Request::deadline_us() {
  if (deadline_us_ == 0) set_timeout_ms(settings().default_timeout_ms);
  return deadline_us_;
}

std::int64_t Request::timeout_at_us() {
  return with_grace(*context, deadline_us());
}

request::Deadlines::Timer Request::expire_at(std::int64_t mono_us) {
  return context->deadlines.add(
      with_grace(*context, mono_us),
      [self = shared_from_this(), text = timeout_text, abandoned = abandoned_]() mutable {
        self->responder.send(self->route.render_error({ErrorCode::timeout, std::string(text)}));
        abandoned.request_stop();
      });
}

std::stop_token Request::long_poll() {
  std::string().swap(http.body);
  abandoned_ = std::stop_source();
  responder.on_disconnect([abandoned = abandoned_]() mutable { abandoned.request_stop(); });
  if (http.principal) watch_rights();
  return abandoned_.get_token();
}

machine::Command Request::command(decltype(machine::Command::body) body) {
  machine::Command out{tenant, new_id(), std::move(body), deadline_us()};
  request::withhold_labels(out, rights_, broker());
  return out;
}

Task<RequestResult<machine::Outcome>> Request::submit(machine::Command complete) {
  if (responder.sent()) co_return RequestError{ErrorCode::timeout, std::string(timeout_text)};
  if (auto undecided = check_decided()) co_return *std::move(undecided);
  auto outcome = co_await wait(broker().writes().submit(std::move(complete)));
  if (outcome && !outcome->ok()) co_return RequestError{outcome->code, std::move(outcome->error)};
  co_return outcome;
}

Task<RequestResult<void>> Request::catch_up() {
  if (broker().cluster() == nullptr) co_return {};
  static const RequestError kExpired{ErrorCode::timeout,
                                     "the deadline passed before this node had caught up with a leader"};
  request::Deadlines::Timer timer =
      context->deadlines.add(with_grace(*context, context->deadline_us(settings().stmt_timeout_ms)),
                             [self = shared_from_this()] { self->responder.send(error_response(kExpired)); });
  auto barrier = co_await broker().queries().barrier();
  timer.reset();
  if (responder.sent()) co_return kExpired;
  if (barrier) co_await resume_on(broker().queries());
  co_return barrier;
}

Task<RequestResult<void>> Request::scan() {
  if (context->scans->is_full(tenant)) co_return too_many_scans();
  const query::Resume turn{
      [this](UniqueFunction<void()> work) { context->scans->post(tenant, &responder, std::move(work)); }};
  co_await resume_on(turn);
  co_return {};
}

Task<RequestResult<void>> Request::next_step() {
  co_await context->parsers->turn(tenant);
  if (!responder.client_gone() || !context->parsers->has_waiting()) co_return {};
  co_return RequestError{ErrorCode::overloaded,
                         "the client has closed its side of the connection, and other requests wait"};
}

Task<RequestResult<ScanQueue::EndTurn>> Request::take_turn(ScanQueue& queue) {
  if (queue.is_full(tenant)) co_return too_many_scans();
  ScanQueue::EndTurn end_turn;
  const query::Resume turn{[&](UniqueFunction<void()> work) {
    queue.post_turn(tenant, &responder, [&end_turn, rest = std::move(work)](ScanQueue::EndTurn end) mutable {
      end_turn = std::move(end);
      rest();
    });
  }};
  co_await resume_on(turn);
  co_return std::move(end_turn);
}

Task<RequestResult<void>> Request::activate_key() {
  const request::Deadlines::Timer timer = expire_at(deadline_us());
  co_await resume_on(broker().queries());
  const query::EncryptionKeys keys = context->encryption_keys();
  const broker::Submit submit_step = [this](machine::Command step) {
    step.deadline_mono_us = context->deadline_us(settings().default_timeout_ms);
    return broker().writes().submit(std::move(step));
  };
  auto activated = co_await broker::activate_key(keys, submit_step, new_id());
  co_await resume_on(broker().queries());
  co_return activated;
}

InputResult read_query(const Request& request, const wire::Shape& shape, void* out) {
  if (auto error = wire::read_parameters(request.http.query_parameters(), shape, out))
    return std::unexpected(*std::move(error));
  return {};
}

InputResult read_body(std::string_view body, const wire::Shape& shape, void* out) {
  const auto json = request::body_value(body);
  if (!json) return std::unexpected(wire::ReadError{json.error()});
  if (auto error = wire::read(*json, shape, out, "the body")) return std::unexpected(*std::move(error));
  return {};
}

bool binding::accept_query(Request& request, const wire::Shape& shape, void* out) {
  const InputResult read = read_query(request, shape, out);
  if (!read)
    request.responder.send(shape.code ? request.route.render_error(read.error())
                                      : query_error_response(read.error().error));
  return read.has_value();
}

bool binding::accept_body(Request& request, const wire::Shape& shape, void* out) {
  const InputResult read = read_body(request.http.body, shape, out);
  if (!read) request.responder.send(request.route.render_error(read.error()));
  return read.has_value();
}

void binding::Finish::operator()(RequestResult<http::Response>&& result) const {
  if (result && result->replaces_result && request->route.may_have_effect()) {
    const std::size_t stored = result->items;
    result = request->route.render_error(dropped_result_error());
    result->items = stored;
  }

  if (auto withheld = result && result->status < 400 ? request->check_response(*result) : std::nullopt)
    result = *std::move(withheld);
  if (!result && result.error().code == ErrorCode::queue_full && request->restricted())
    result.error().error = request::kQueueFullWithoutNames;
  if (result && result->status == 200) result->status = request->route.doc.status;
  request->responder.send(result ? *std::move(result) : request->route.render_error(result.error()));
}

std::optional<RequestError> check_unread_body(const Request& request) {
  if (request.route.input.body != nullptr) return std::nullopt;
  if (const auto fields = request::body_fields(request.http.body))
    for (const std::string_view name : fields->names())
      return bad_request("this route takes no body; remove the field " + request::quoted_excerpt(name));
  return std::nullopt;
}

}  // namespace queen::api
