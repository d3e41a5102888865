#include "kafka/call.h"

#include "base/time_units.h"
#include "broker/cluster_service.h"
#include "kafka/node_directory.h"
#include "kafka/wakeup.h"
#include "request/derived_labels.h"

namespace queen::kafka {
namespace {

// Each API has its own set of errors after which clients retry.
Code retriable_code(const Api& api, ErrorCode cause) {
  const bool moved = cause == ErrorCode::not_leader || cause == ErrorCode::no_leader;
  switch (api.info.key) {
    case ProduceRequest::kApi.key:
      return moved ? Code::not_leader_or_follower : Code::request_timed_out;
    case DescribeProducersRequest::kApi.key:
    case ShareFetchRequest::kApi.key:
    case ShareAcknowledgeRequest::kApi.key:
      return Code::not_leader_or_follower;
    case MetadataRequest::kApi.key:
      return Code::leader_not_available;
    case FindCoordinatorRequest::kApi.key:
    case InitProducerIdRequest::kApi.key:
    case ListGroupsRequest::kApi.key:
      return Code::coordinator_not_available;
    case ListTransactionsRequest::kApi.key:
      return Code::coordinator_load_in_progress;
    default:
      break;
  }
  if (api.target == Target::any_node) return Code::request_timed_out;
  if (api.target == Target::partition_leader) return Code::not_leader_or_follower;
  return moved ? Code::not_coordinator : Code::coordinator_not_available;
}

Code forbidden_code(const Api& api) {
  if (api.target == Target::group_coordinator) return Code::group_authorization_failed;
  if (api.target == Target::transaction_coordinator) return Code::transactional_id_authorization_failed;
  constexpr std::array kOfCluster{InitProducerIdRequest::kApi.key, ListGroupsRequest::kApi.key,
                                  ListTransactionsRequest::kApi.key};
  return api.touches.cluster || std::ranges::count(kOfCluster, api.info.key) > 0
             ? Code::cluster_authorization_failed
             : Code::topic_authorization_failed;
}

Code code_for(const Api& api, ErrorCode cause) {
  const int status = http_status(cause);
  if (cause == ErrorCode::forbidden || cause == ErrorCode::scope_denied ||
      cause == ErrorCode::cluster_suspended || status == 401)
    return forbidden_code(api);
  // These quotas free up as consumers and retention catch up, but POLICY_VIOLATION would end a producer or a
  // consumer. An administrator's call keeps that code, which shows the reason.
  const bool frees_up =
      cause == ErrorCode::memory_quota_exceeded || cause == ErrorCode::storage_quota_exceeded;
  if (frees_up && !api.permission.audited()) return retriable_code(api, cause);
  if (cause == ErrorCode::encryption_required || status == 403) return Code::policy_violation;
  if (cause == ErrorCode::too_large || cause == ErrorCode::payload_too_large) return Code::message_too_large;
  if (status == 429 || status > 500 || cause == ErrorCode::version) return retriable_code(api, cause);
  return status == 400 || status == 413 ? Code::invalid_request : Code::unknown_server_error;
}

// Without parsers, as in a simulation, large requests take their turns on the connection's thread.
void post_to_parsers(const Call& call, Executor::Work work) {
  if (call.context.parsers == nullptr) return call.host.executor().post(std::move(work));
  call.context.parsers->post(call.tenant, call.memory.used_bytes(), std::move(work));
}

RequestError memory_error(const Call& call, Refusal refusal) {
  if (refusal == Refusal::for_now)
    return {ErrorCode::overloaded,
            "the memory for requests is exhausted; retry, or raise QUEEN_HTTP_BODY_BUDGET_MB"};
  return {ErrorCode::too_large,
          fmt::format("the request and its response need more than {} bytes of memory, which is the limit; "
                      "split the request, or give the node more memory",
                      call.memory.bytes_max())};
}

}  // namespace

std::optional<std::uint64_t> Context::leading_term() const {
  if (released) return std::nullopt;
  if (broker.cluster() == nullptr) return 0;
  const auto leader = broker.cluster()->replication().leader();
  if (node_id == 0) node_id = broker.cluster()->replication().status().self.value;
  return leader.id.value != 0 && leader.id.value == node_id ? std::optional(leader.term) : std::nullopt;
}

void Context::warn(std::string_view event, std::initializer_list<LogField> fields) {
  constexpr std::int64_t kBurstUs = 100 * kSecondUs;
  const std::int64_t now_us = clock.mono_us(),
                     refilled_us = std::max(warnings_refilled_us.load(), now_us) + kSecondUs;
  if (refilled_us - now_us > kBurstUs) return;
  warnings_refilled_us = refilled_us;
  log.warn(event, fields);
}

std::string Call::producer() const {
  return request::producer_of(principal.get());
}

const request::RequestPolicy* Call::policy() const {
  return dynamic_cast<const request::RequestPolicy*>(principal.get());
}

Reply<void> Call::check_policy(const request::RequestSummary& summary) {
  const auto rejected = policy() != nullptr ? policy()->check(summary) : std::nullopt;
  if (!rejected) return {};
  const RequestError error = request::error_of_rejection(*rejected);
  if (error.code == ErrorCode::rate_limited) report.throttle_ms = kThrottleStepMs;
  return failure(error);
}

// Many responses have no field for a text, so the log is the only place to find it.
Failure Call::failure(const RequestError& error) const {
  if (error.code != ErrorCode::not_leader && error.code != ErrorCode::rate_limited) warn(error.error);
  // The text of a server error may name the node's files or peers.
  const bool hidden = policy() != nullptr && http_status(error.code) >= 500;
  return {code_for(api, error.code), hidden ? std::string(name_of(error.code)) : error.error};
}

Failure Call::out_of_memory(Refusal refusal) const {
  Failure out = failure(memory_error(*this, refusal));
  if (refusal == Refusal::for_good && api.info.key != ProduceRequest::kApi.key)
    out.code = Code::invalid_request;
  return out;
}

Reply<void> Call::check_memory() const {
  if (memory.ok()) return {};
  return out_of_memory(memory.refusal());
}

void Call::report_resource(std::string_view name) {
  constexpr std::size_t kBytesMax = 1024;
  std::string& names = report.resources;
  if (names.size() < kBytesMax) names += fmt::format("{}{:.249}", names.empty() ? "" : ",", name);
}

void Call::warn(std::string_view reason) const {
  context.warn("request_rejected",
               {{"api", api.info.name}, {"tenant", tenant}, {"address", client.address}, {"reason", reason}});
}

machine::Command Call::command(decltype(machine::Command::body) body) const {
  machine::Command out{tenant, context.new_id(), std::move(body), context.clock.mono_us() + 30 * kSecondUs};
  request::withhold_labels(out, rights, broker());
  return out;
}

void Call::post(Executor::Work work) const {
  if (api.target == Target::group_coordinator) return context.executor.post(std::move(work));
  if (large) return post_to_parsers(*this, std::move(work));
  host.executor().post(std::move(work));
}

Task<RequestResult<machine::Outcome>> Call::submit(machine::Command complete) const {
  if (!memory.ok()) co_return memory_error(*this, memory.refusal());
  if (api.permission.operation != auth::Operation::read)
    if (auto undecided = check_decided()) co_return *std::move(undecided);
  // A write exists in up to six copies: the command, its effects, the planner's overlay, the entry, the log's
  // buffer and the store. Produce checks each of its batches instead.
  constexpr std::uint64_t kRowCopies = 6;
  if (api.info.key != ProduceRequest::kApi.key &&
      !memory.allows_copies(kRowCopies * machine::estimated_bytes(complete)))
    co_return memory_error(*this, Refusal::for_good);
  auto outcome = co_await broker().writes().submit(std::move(complete));
  co_await resume_on(*this);
  if (outcome && !outcome->ok()) co_return RequestError{outcome->code, std::move(outcome->error)};
  co_return outcome;
}

Task<Reply<void>> Call::catch_up() const {
  constexpr std::int64_t kWaitUs = 3 * kSecondUs;
  if (broker().cluster() == nullptr) co_return {};
  const Wakeup wakeup;
  const auto passed = std::make_shared<std::atomic<bool>>(false);  // the barrier may outlive this call
  start(broker().queries().barrier(), [wakeup, passed](const RequestResult<void>& result) {
    *passed = result.has_value();
    wakeup();
  });
  co_await wakeup.wait(context, context.clock.mono_us() + kWaitUs, std::stop_token());
  co_await resume_on(*this);
  if (*passed) co_return {};
  co_return failure({ErrorCode::no_leader, "this node could not catch up with a leader; retry"});
}

Task<Reply<void>> Call::catch_up_or_close() {
  const Reply<void> current = co_await catch_up();
  if (!current) report.no_response = true;
  co_return current;
}

Task<std::optional<NodeAddress>> Call::leader() const {
  const ClusterView cluster = co_await context.nodes->view(client.local_address);
  co_await resume_on(*this);
  const auto found = std::ranges::find(cluster.nodes, cluster.leader, &NodeAddress::id);
  co_return found != cluster.nodes.end() ? std::optional(*found) : std::nullopt;
}

bool Turns::has_time() {
  if (!std::exchange(begun_, true)) return on_ == On::coordinator || (on_ == On::parsers && !call_.large);
  return --steps_left_ > 0 && call_.context.clock.mono_us() < ends_us_;
}

void Turns::post(Executor::Work work) {
  steps_left_ = 0;
  if (on_ == On::readers) return call_.broker().queries().post(std::move(work));
  if (on_ == On::coordinator) return call_.context.executor.post(std::move(work));
  call_.large = true;
  post_to_parsers(call_, std::move(work));
}

// Steps are counted too, because without tail calls each task that never waits adds to the stack.
Reply<void> Turns::begin_step() {
  if (steps_left_ == 0) {
    steps_left_ = call_.context.settings.bounds.turn_steps;
    ends_us_ = call_.context.clock.mono_us() + kMsUs;
  }
  if ((on_ == On::readers || call_.large) && call_.client.closed.stop_requested())
    return Failure{code_for(call_.api, ErrorCode::retry)};
  return call_.check_memory();
}

void detail::fail_decoding(Call& call) {
  if (!call.memory.ok()) return fail_response(call);
  call.report.error = Code::invalid_request;
  call.report.fatal = fmt::format("a {} request is malformed, or has more than {} array elements",
                                  call.api.info.name, Codec::kElementsMax);
}

void detail::fail_response(Call& call) {
  call.report.error = Code::invalid_request;
  call.report.fatal = fmt::format("a {} request cannot be answered: {}", call.api.info.name,
                                  memory_error(call, call.memory.refusal()).error);
}

}  // namespace queen::kafka
