#include "postgres/sink/queue.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/hash.h"
#include "base/time_units.h"
#include "query/state/state_reads.h"

namespace queen::postgres {
namespace {

constexpr std::uint32_t kSinkPopPartitions = 64;  // the most that the planner leases to one pop

ConnectorError error_of(const connector::Failure& failure) {
  return {failure.code.as(Code::broker), failure.message};
}

Done done_of(const connector::RunResult<void>& result) {
  return result ? Done() : Done(error_of(result.error()));
}

ConnectorError sink_error_of(std::string_view action, const RequestError& error) {
  return error_of(connector::broker_failure(action, error));
}

}  // namespace

SinkQueue::SinkQueue(SinkShared& shared)
    : context_(shared.context),
      settings_(shared.settings),
      state_(shared.state),
      consumer_(context_, {.queue = settings_.queue,
                           .group = settings_.consumer_group,
                           .starts_at_oldest = settings_.starts_at_oldest,
                           .filter = settings_.filter,
                           .lease_seconds = settings_.lease_seconds}) {}

Task<Done> SinkQueue::release_abandoned() {
  co_return done_of(co_await consumer_.release_abandoned());
}

Task<ConnectorResult<SinkLease>> SinkQueue::pop(bool wait) {
  machine::PopCommand body;
  body.batch = settings_.batch;
  body.partitions_max = kSinkPopPartitions;
  return submit_pop(std::move(body), wait);
}

Task<ConnectorResult<SinkLease>> SinkQueue::pop_from(std::string partition, std::int64_t messages_max) {
  machine::PopCommand body;
  body.partition = std::move(partition);
  body.batch = static_cast<std::uint32_t>(std::min<std::int64_t>(messages_max, settings_.batch));
  return submit_pop(std::move(body), false);
}

Task<ConnectorResult<SinkLease>> SinkQueue::submit_pop(machine::PopCommand body, bool wait) {
  auto popped = co_await consumer_.pop(std::move(body), wait);
  if (!popped) co_return error_of(popped.error());

  SinkLease lease{.id = popped->id, .response = std::move(popped->response), .partitions = {}};
  lease.partitions = describe(lease);
  co_return lease;
}

// Leaves out the partitions that have been deleted or taken from the lease since the pop.
std::vector<LeasedPartition> SinkQueue::describe(const SinkLease& lease) const {
  const auto view = context_.broker.queries().state().rows().read();
  const store::Group* group = consumer_.find_group(view);
  if (group == nullptr) return {};

  const auto& options = view->queue(group->queue)->row;
  std::vector<LeasedPartition> out;
  for (const broker::PopPart& part : lease.response.parts) {
    const machine::PopClaim& claim = part.claim;
    const auto partition = view->partition(claim.pid);
    const auto row = view->cursor(claim.pid, group->id);
    if (!partition || !row || row->worker != store::LeaseId{lease.id} || part.messages.empty()) continue;

    out.push_back(
        {.partition = {.uuid = partition->uuid, .pid = claim.pid.value, .name = claim.partition.str()},
         .queue = options ? options->uuid : Uuid(),
         .messages = part.messages,
         .log_start = partition->log_start,
         .committed = row->committed,
         .last_sought = row->committed - static_cast<std::int64_t>(row->total_consumed),
         .owed_from_start = group->row && group->row->registered_at <= partition->created_at,
         .follows_ack = !row->on_redriven() && row->released && row->released->last == row->committed,
         .redriven = row->on_redriven(),
         .undated = row->on_redriven() && claim.cold});
  }
  std::ranges::sort(out, {}, [](const LeasedPartition& leased) { return leased.partition.pid; });
  return out;
}

// A transaction takes one log entry, but fails as a whole if one lease has ended, and at limits that its
// parts would pass. The count then goes first.
Task<ConnectorResult<machine::AckOutcome>> SinkQueue::submit_ack(std::vector<machine::AckItem> items,
                                                                 std::vector<machine::KvOp> count) {
  const request::RequestSummary summary{.consumes = true};
  if (const auto admitted = co_await consumer_.admit(summary); !admitted)
    co_return error_of(admitted.error());

  machine::AckCommand body;
  body.group = settings_.consumer_group;
  body.items = std::move(items);
  std::optional<machine::AckOutcome> acked;
  if (!count.empty()) {
    machine::TransactionCommand both;
    both.acks.push_back(body);
    both.kv = state_.fenced(count);
    auto outcome = co_await context_.submit(context_.command(std::move(both)));
    if (!outcome && !connector::is_resource_limit(outcome.error()))
      co_return sink_error_of("an ack", outcome.error());

    auto* result = outcome ? std::get_if<machine::TransactionOutcome>(&outcome->body) : nullptr;
    if (result != nullptr && result->reason.empty() && !result->undecided)
      acked = std::move(result->acks.front());
  }

  if (!acked) {
    if (Done stored = co_await state_.write(std::move(count)); !stored) co_return stored.error();
    auto outcome = co_await consumer_.ack(std::move(body.items));
    if (!outcome) co_return error_of(outcome.error());
    acked = *std::move(outcome);
  }

  if (context_.plans != nullptr) context_.plans->meter(context_.tenant, summary, {});
  co_return *std::move(acked);
}

Task<Done> SinkQueue::ack(SinkLease& lease, std::vector<machine::KvOp> count) {
  // Naming only the last message would not do: transaction ids may repeat, and an ack takes the first match.
  const SharedBytes lease_text = lease.id.str();
  std::vector<machine::AckItem> items;
  std::vector<Pid> pids;  // of each item
  for (const LeasedPartition& leased : lease.partitions) {
    const SharedBytes pid_text = std::to_string(leased.partition.pid);
    for (const query::Message& message : leased.messages.first(leased.done))
      items.push_back(connector::ack_item(pid_text, lease_text, message));
    pids.resize(items.size(), Pid{leased.partition.pid});
  }

  if (!items.empty()) {
    const auto outcome = co_await submit_ack(std::move(items), std::exchange(count, {}));
    if (!outcome) co_return outcome.error();

    // An item fails if its lease has ended. The message is then delivered again, and skipped.
    std::vector<Pid> ended;
    for (std::size_t i = 0; i < pids.size(); ++i)
      if (outcome->items[i].lease_released) ended.push_back(pids[i]);
    std::erase_if(lease.response.parts, [&](const broker::PopPart& part) {
      return std::ranges::binary_search(ended, part.claim.pid);
    });
  }

  for (const LeasedPartition& leased : lease.partitions) {
    if (leased.fate != LeasedPartition::Fate::dead_letter) continue;
    if (Done stored = co_await state_.write(std::exchange(count, {})); !stored) co_return stored;
    if (Done acked = co_await dead_letter(lease.id, leased); !acked) co_return acked;
  }
  co_return {};
}

// Each dead letter has an ack of its own, because several copies of messages may not fit in one log entry.
// The status `dlq` does not depend on the queue's retryLimit or onExhausted.
Task<Done> SinkQueue::dead_letter(Uuid lease, const LeasedPartition& leased) {
  const query::Message& message = leased.messages[leased.done];
  std::vector items{connector::ack_item(std::to_string(leased.partition.pid), lease.str(), message)};
  items[0].transaction_id = message.transaction_id;
  items[0].status = machine::AckStatus::dlq;
  items[0].error = leased.reason;
  items[0].dlq_id = make_uuid_v7(context_.clock().wall_us(), context_.random);

  const auto outcome = co_await submit_ack(std::move(items), {});
  if (!outcome) co_return outcome.error();
  if (!outcome->items.front().dlq) co_return {};

  ++context_.figures.dead_letters;
  co_return co_await state_.drop_late(leased.partition.pid, message.offset);
}

void SinkQueue::finish(SinkLease& lease) {
  consumer_.finish(lease.id, lease.response);
}

Task<Done> SinkQueue::extend(Uuid lease, Pid pid, std::int64_t seconds) {
  machine::RenewCommand body{.lease_id = lease.str(), .seconds = seconds, .pids = {pid}};
  const auto outcome = co_await context_.submit(context_.command(std::move(body)));
  if (!outcome) co_return sink_error_of("renewing a lease", outcome.error());
  co_return {};
}

Task<Done> SinkQueue::release(Uuid lease, std::vector<Pid> pids) {
  machine::ReleaseCommand body;
  body.lease_id = lease;
  body.pids = std::move(pids);
  co_return done_of(co_await consumer_.release(std::move(body)));
}

Task<Done> SinkQueue::seek(std::span<const Seek> seeks) {
  if (seeks.empty()) co_return {};

  machine::TransactionCommand body;
  body.kv = state_.fenced({});
  for (const auto& [partition, offset] : seeks) {
    machine::Position& position = body.positions.emplace_back();
    position.queue = settings_.queue;
    position.partition = partition;
    position.group = settings_.consumer_group;
    position.offset = offset;
    position.subscription = consumer_.subscription();
  }

  const auto outcome = co_await context_.submit(context_.command(std::move(body)));
  if (!outcome) co_return sink_error_of("a seek", outcome.error());
  const auto& result = std::get<machine::TransactionOutcome>(outcome->body);
  if (result.kv.failed_index) co_return sink_taken_over();
  if (!result.reason.empty())
    co_return sink_error_of("a seek", {error_code_named(result.reason), result.error});
  co_return {};
}

Task<Done> write_and_ack(SinkShared& shared, SinkQueue& queue, SinkTransactions& session, SinkLease& lease) {
  if (lease.partitions.empty()) co_return {};

  Done written = co_await write_batch(shared, session, lease.partitions);
  // What has been committed is acked even after an error, or a lasting error would repeat it without end.
  Done acked = co_await queue.ack(lease, session.count_for_ack());
  co_return written ? acked : written;
}

}  // namespace queen::postgres
