#include "connector/model/group_consumer.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/time_units.h"
#include "query/state/state_reads.h"
#include "request/derived_labels.h"

namespace queen::connector {
namespace {

constexpr std::int64_t kPlanRatePauseUs = 100 * kMsUs;
// How many partitions release_abandoned() visits before it lets other connectors run.
constexpr std::size_t kAbandonedScanStep = 2'048;

}  // namespace

bool is_resource_limit(const RequestError& error) {
  return error.code == ErrorCode::memory_pressure || error.code == ErrorCode::storage_full ||
         error.code == ErrorCode::memory_quota_exceeded || error.code == ErrorCode::too_many_groups ||
         error.code == ErrorCode::too_many_readers;
}

Failure broker_failure(std::string_view action, const RequestError& error) {
  const Code code = error.code == ErrorCode::encryption_key_missing ? Code::unseal
                    : is_resource_limit(error)                      ? Code::refused
                                                                    : Code::broker;
  return {.code = code,
          .message = fmt::format("{} has failed with {}: {}", action, name_of(error.code), error.error)};
}

machine::AckItem ack_item(const SharedBytes& pid, const SharedBytes& lease, const query::Message& message) {
  machine::AckItem item;
  item.partition_id = pid;
  item.lease_id = lease;
  item.hash = xxh3_128(message.transaction_id);
  return item;
}

machine::Subscription GroupConsumer::subscription() const {
  using Mode = machine::Subscription::Mode;
  if (settings_.starts_at_oldest) return {.mode = Mode::all};

  // The first pop may come long after the response to the PUT, and what was pushed since then is new.
  return {.mode = Mode::timestamp, .from_us = context_.document_written_us};
}

const store::Group* GroupConsumer::find_group(const store::TypedView& view) const {
  const store::Queue* queue = view.find_queue(context_.tenant, settings_.queue);
  return queue != nullptr ? view.find_group(queue->id, settings_.group) : nullptr;
}

std::optional<store::CursorRow> GroupConsumer::cursor(Pid pid) const {
  const auto view = context_.broker.queries().state().rows().read();
  const store::Group* group = find_group(view);
  return group != nullptr && view->partition(pid) ? view->cursor(pid, group->id) : std::nullopt;
}

// Left alone, such a lease would delay its partition by up to leaseSeconds, and its expiry would count
// towards the queue's maxDeliveries. The store counts a group's leases but does not list them, so this
// searches the partitions for as long as one is left.
Task<RunResult<void>> GroupConsumer::release_abandoned() {
  const auto current = co_await return_to(context_.executor, context_.broker.queries().barrier());
  if (!current) co_return broker_failure("reading the leases", current.error());

  std::optional<Pid> next = Pid{};
  const auto scan_step = [&] {
    std::map<Uuid, std::vector<Pid>> found;
    const auto view = context_.broker.queries().state().rows().read();
    const store::Group* group = find_group(view);
    if (group == nullptr || view->live_leases(group->id, 0).count == 0) next.reset();

    for (std::size_t visited = 0; next && visited < kAbandonedScanStep; ++visited) {
      next = view->next_partition(group->queue, *next);
      if (!next) break;
      if (const auto row = view->cursor(*next, group->id); row && row->worker)
        found[row->worker->uuid].push_back(*next);
      ++next->value;
    }
    return found;
  };

  while (next && !context_.stopping()) {
    for (auto& [lease, pids] : scan_step()) {
      machine::ReleaseCommand body;
      body.lease_id = lease;
      body.pids = std::move(pids);
      if (auto released = co_await release(std::move(body)); !released) co_return released;
    }
    co_await resume_on(context_.executor);
  }
  co_return {};
}

Task<void> GroupConsumer::renew_leases() {
  const std::int64_t period_us = settings_.lease_seconds * kSecondUs / 4;

  while (!context_.stopping()) {
    co_await context_.pause(std::min(period_us, 10 * kSecondUs));

    const std::int64_t now_us = context_.clock().mono_us();
    std::vector<Task<RequestResult<machine::Outcome>>> renewals;
    for (auto& [lease, at_us] : renewed_at_) {
      if (now_us - at_us < period_us || context_.stopping()) continue;
      at_us = now_us;
      renewals.push_back(context_.submit(context_.command(
          machine::RenewCommand{.lease_id = lease.str(), .seconds = settings_.lease_seconds})));
    }
    // A failure needs no handling. If the lease ends, its messages are delivered again.
    co_await when_all(std::move(renewals));
  }
}

Task<RunResult<void>> GroupConsumer::admit(const request::RequestSummary& summary) {
  if (context_.plans == nullptr) co_return {};

  while (true) {
    const auto admitted =
        co_await return_to(context_.executor, context_.plans->admit(context_.tenant, summary));
    if (admitted) co_return {};

    const RequestError& error = admitted.error();
    if (error.code != ErrorCode::rate_limited || context_.stopping())
      co_return Failure{.code = Code::refused,
                        .message = fmt::format("{}: {}", name_of(error.code), error.error)};
    co_await context_.pause(kPlanRatePauseUs);
  }
}

bool GroupConsumer::has_other_filter() const {
  const auto view = context_.broker.queries().state().rows().read();
  const store::Group* group = find_group(view);
  return group != nullptr && group->row && group->row->filter != settings_.filter;
}

Task<RunResult<GroupConsumer::Lease>> GroupConsumer::pop(machine::PopCommand body, bool wait) {
  const request::RequestSummary summary{.destinations = {{.queue = settings_.queue, .partition = {}}},
                                        .group = {{.queue = settings_.queue, .name = settings_.group}},
                                        .consumes = true,
                                        .waits = wait};
  if (const auto admitted = co_await admit(summary); !admitted) co_return admitted.error();

  const auto new_id = [this] { return make_uuid_v7(context_.clock().wall_us(), context_.random); };
  body.queue = settings_.queue;
  body.group = settings_.group;
  body.lease_seconds = settings_.lease_seconds;
  body.subscription = subscription();
  body.filter = settings_.filter;
  body.replaces_filter = !settings_.filter.empty() || has_other_filter();
  body.lease_id = new_id();
  body.queue_uuid = new_id();
  body.group_uuid = new_id();

  Lease lease{.id = body.lease_id};
  machine::Command command = context_.command(std::move(body));
  request::withhold_missing_labels(command, context_.broker);
  const std::int64_t deadline_us = command.deadline_mono_us;
  broker::PopClient client{.cancelled = context_.stop, .consumer = {.name = "connector " + context_.name}};
  auto response = co_await return_to(
      context_.executor,
      context_.broker.writes().pop(std::move(command), wait, deadline_us, std::move(client)));
  if (!response) co_return broker_failure("a pop", response.error());

  lease.response = *std::move(response);
  if (context_.plans != nullptr) {
    request::Usage usage;
    for (const broker::PopPart& part : lease.response.parts) usage.messages += std::ssize(part.messages);
    if (usage.messages > 0) usage.response_bytes = static_cast<std::int64_t>(lease.response.read->bytes());
    context_.plans->meter(context_.tenant, summary, usage);
  }

  if (lease.response.conflation) {
    finish(lease.id, lease.response);
    co_return Failure{
        .code = Code::setting,
        .message = fmt::format("the consumer group {} has conflation, so the sink would miss messages; "
                               "delete the group, or name another in consumerGroup",
                               settings_.group),
        .needs_operator = true};
  }
  if (!lease.response.parts.empty()) renewed_at_[lease.id] = context_.clock().mono_us();
  co_return lease;
}

Task<RunResult<machine::AckOutcome>> GroupConsumer::ack(std::vector<machine::AckItem> items) {
  machine::AckCommand body;
  body.group = settings_.group;
  body.items = std::move(items);

  auto outcome = co_await context_.submit(context_.command(std::move(body)));
  if (!outcome) co_return broker_failure("an ack", outcome.error());
  co_return std::get<machine::AckOutcome>(std::move(outcome->body));
}

void GroupConsumer::finish(Uuid lease, const broker::PopResponse& left) {
  renewed_at_.erase(lease);
  context_.broker.writes().release(context_.tenant, settings_.group, lease, left);
}

Task<RunResult<void>> GroupConsumer::release(machine::ReleaseCommand body) {
  body.group = settings_.group;
  const auto outcome = co_await context_.submit(context_.command(std::move(body)));
  if (!outcome) co_return broker_failure("releasing a lease", outcome.error());
  co_return {};
}

}  // namespace queen::connector
