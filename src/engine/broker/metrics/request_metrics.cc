#include "broker/metrics/request_metrics.h"

#include <algorithm>
#include <array>
#include <unordered_map>

#include "base/table_hash.h"
#include "machine/model/retention_policy.h"

namespace queen::broker {
namespace {

using machine::AckStatus;

// The codes of server errors. All other codes mean an invalid request.
constexpr std::array kNodeErrors = {
    ErrorCode::internal,        ErrorCode::retry,        ErrorCode::no_leader,       ErrorCode::timeout,
    ErrorCode::outcome_unknown, ErrorCode::storage_full, ErrorCode::memory_pressure, ErrorCode::overloaded};
void count_error(OpCounters& node, ErrorCode code) {
  if (std::ranges::find(kNodeErrors, code) != kNodeErrors.end()) node.add(Op::errors, 1);
  if (code == ErrorCode::queue_full) node.add(Op::queue_full, 1);
}

// Looks up the counters of each distinct queue of a request once, and appends them to `handles`. Its methods
// return a queue's position in `handles`.
class QueueIndex {
 public:
  QueueIndex(ReplicaMetrics& metrics, std::string_view tenant, SmallVector<CounterHandle, 1>& handles)
      : metrics_(metrics), tenant_(tenant), handles_(handles) {}

  // Returns the position of the queue's counters in `handles_`, adding them if needed. `queue` must outlive
  // this object.
  std::uint32_t of_queue(std::string_view queue) {
    const auto count = static_cast<std::uint32_t>(handles_.size());
    if (count == 0) first_ = queue;
    const std::uint32_t index = queue == first_ ? 0 : others_.try_emplace(queue, count).first->second;
    if (index == count) handles_.push_back(metrics_.of(tenant_, queue));
    return index;
  }

  // Returns the position in `handles_` of the counters of the partition's queue. A partition that the tenant
  // does not own maps to the empty queue name. `id` and `view` must outlive this object.
  std::uint32_t of_partition(const store::View& view, std::string_view id) {
    if (id == last_id_ && !id.empty()) return last_;
    last_id_ = id;
    const auto partition = view.partition(parse_pid(id).value_or(Pid{}));
    const store::Queue* queue = partition ? view.queue(partition->queue) : nullptr;
    return last_ = of_queue(queue != nullptr && queue->tenant == tenant_ ? queue->name : std::string_view());
  }

 private:
  ReplicaMetrics& metrics_;
  const std::string_view tenant_;
  SmallVector<CounterHandle, 1>& handles_;
  std::string_view first_;
  std::unordered_map<std::string_view, std::uint32_t, TableHash> others_;
  std::string_view last_id_;
  std::uint32_t last_ = 0;
};

struct AckMark {
  std::uint32_t queue_index = 0;
  bool completes = false;
};
// What the metrics must remember about an ack or a transaction, to update their counters once its outcome is
// known.
struct AckContext {
  OpCounters* node = nullptr;
  bool transaction = false;
  SmallVector<CounterHandle, 1> queues;
  // One element for each message that the request acknowledges, in request order.
  SmallVector<AckMark, 1> items;
  // For each batch that the transaction pushes, the position of its queue in `queues`.
  std::vector<std::uint32_t> pushes;

  void count(const RequestResult<machine::Outcome>& response) const;
  void count_items(std::span<const machine::AckOutcome> acks) const;
  void count_pushes(const machine::PushOutcome& push) const;
};

void AckContext::count(const RequestResult<machine::Outcome>& response) const {
  const Op call = transaction ? Op::transactions : Op::ack_requests;
  if (!response || !response->ok()) {
    count_error(*node, response ? response->code : response.error().code);
    if (!transaction) node->add(call, 1);
    return;
  }

  const auto* whole = std::get_if<machine::TransactionOutcome>(&response->body);
  // The transaction was rolled back, so nothing is counted.
  if (whole != nullptr && !whole->reason.empty()) return;
  node->add(call, 1);
  for (const CounterHandle& handle : queues)
    if (handle.queue) handle.queue->add(call, 1);

  if (whole != nullptr) {
    count_items(whole->acks);
    count_pushes(whole->push);
  } else if (const auto* ack = std::get_if<machine::AckOutcome>(&response->body)) {
    count_items({ack, 1});
  }
}

void AckContext::count_items(std::span<const machine::AckOutcome> acks) const {
  struct Sum {
    std::uint64_t success = 0, failed = 0, dead = 0;
  };
  SmallVector<Sum, 1> sums(queues.size());
  std::size_t next = 0;
  for (const machine::AckOutcome& ack : acks) {
    for (const machine::AckItemOutcome& item : ack.items) {
      if (next == items.size()) break;
      const AckMark& mark = items[next++];
      Sum& sum = sums[mark.queue_index];
      ++(mark.completes && item.success ? sum.success : sum.failed);
      sum.dead += item.dlq ? 1 : 0;
    }
  }

  for (std::size_t i = 0; i < sums.size(); ++i) {
    queues[i].add(Op::ack_success, sums[i].success);
    queues[i].add(Op::ack_failed, sums[i].failed);
    queues[i].add(Op::dead_letters, sums[i].dead);
  }
}

void AckContext::count_pushes(const machine::PushOutcome& push) const {
  for (std::size_t i = 0; i < std::min(push.batches.size(), pushes.size()); ++i) {
    const auto stored = std::ranges::count(push.batches[i].items, machine::PushItemOutcome::Status::queued,
                                           &machine::PushItemOutcome::status);
    queues[pushes[i]].add(Op::push_messages, static_cast<std::uint64_t>(stored));
  }
}

void mark_items(const machine::AckCommand& ack, const store::View& view, QueueIndex& queues,
                AckContext& plan) {
  for (const machine::AckItem& item : ack.items)
    plan.items.push_back({queues.of_partition(view, item.partition_id), item.status == AckStatus::completed});
}

LagSum lag_of(const PopPart& part, std::int64_t now_us) {
  LagSum out;
  for (const query::Message& message : part.messages) {
    const auto late = static_cast<std::uint64_t>(std::max<std::int64_t>(0, now_us - message.ts_us));
    out.sum_us += late;
    out.max_us = std::max(out.max_us, late);
  }
  out.count = part.messages.size();
  return out;
}

CounterHandle counters_of_queue(ReplicaMetrics& metrics, const store::Queue& queue) {
  return metrics.of(queue.tenant, queue.name);
}

// Returns the counter of the retention rule by age that removes the oldest message of a partition. Returns
// nullopt if that message has not expired, so that its removal has another cause.
std::optional<Op> removal_cause(const store::View& view, Pid pid, const store::Partition& partition,
                                std::int64_t now_us) {
  const auto& row = view.queue(partition.queue)->row;
  if (!row) return Op::removed_by_age;

  // Compute the time before which each retention rule removes messages. Retention may also wait for an S3
  // sink to copy them, but that is ignored here: it delays a removal without changing which rule causes it.
  const machine::Cutoffs cutoffs = machine::cutoffs_without_hold(*row, now_us, 0);
  const std::int64_t timestamp = partition.oldest_live_at.value_or(0);
  if (timestamp >= cutoffs.furthest()) return std::nullopt;
  if (timestamp < cutoffs.all) return Op::removed_by_age;
  if (timestamp >= cutoffs.wait) return Op::removed_completed;
  if (timestamp >= cutoffs.completed) return Op::removed_by_wait;

  const auto completion = machine::completion_of(view, pid, partition.log_start, {});
  const bool completed = machine::completed(completion, partition.log_start, timestamp);
  return completed ? Op::removed_completed : Op::removed_by_wait;
}

}  // namespace

RequestMetrics::PushCount RequestMetrics::push(const machine::Command& command) {
  const auto& batches = std::get<machine::PushCommand>(command.body).batches;
  PushCount count{metrics_.node()};
  QueueIndex queues(metrics_, command.tenant, count.queues);
  count.queue_of_batch.reserve(batches.size());
  for (const auto& batch : batches) count.queue_of_batch.push_back(queues.of_queue(batch.queue));
  return count;
}

void RequestMetrics::PushCount::operator()(const RequestResult<PushResponse>& response) const {
  node.add(Op::push_requests, 1);
  for (const CounterHandle& handle : queues)
    if (handle.queue) handle.queue->add(Op::push_requests, 1);
  if (!response) return count_error(node, response.error().code);
  for (std::size_t i = 0; i < std::min(response->batches.size(), queue_of_batch.size()); ++i) {
    const auto stored =
        std::ranges::count(response->batches[i], PushItemResponse::Status::queued, &PushItemResponse::status);
    queues[queue_of_batch[i]].add(Op::push_messages, static_cast<std::uint64_t>(stored));
  }
}

void RequestMetrics::PushCount::each_batch(const RequestResult<MergedResponse>& merged) const {
  if (merged && merged->must_separate) return;

  node.add(Op::push_requests, queue_of_batch.size());
  for (std::size_t i = 0; i < queue_of_batch.size(); ++i) {
    const CounterHandle& handle = queues[queue_of_batch[i]];
    if (handle.queue) handle.queue->add(Op::push_requests, 1);
    if (!merged || merged->failures.contains(i)) {
      count_error(node, (merged ? merged->failures.at(i) : merged.error()).code);
      continue;
    }

    const auto stored = std::ranges::count(merged->response.batches[i], PushItemResponse::Status::queued,
                                           &PushItemResponse::status);
    handle.add(Op::push_messages, static_cast<std::uint64_t>(stored));
  }
}

RequestMetrics::Count<PopResponse> RequestMetrics::pop(const machine::Command& command) {
  const auto& body = std::get<machine::PopCommand>(command.body);
  CounterHandle queue{&metrics_.node(), nullptr};
  if (!body.labels) queue = metrics_.of(command.tenant, body.queue);
  return [this, tenant = body.labels ? command.tenant : std::string(), queue = std::move(queue)](
             const RequestResult<PopResponse>& response) { count_pop(tenant, queue, response); };
}

// Counts a pop and the messages that it delivered. `tenant` is set only for a pop that selects queues by
// namespace or task, where each part of the response names its own queue.
void RequestMetrics::count_pop(const std::string& tenant, const CounterHandle& queue,
                               const RequestResult<PopResponse>& response) {
  queue.add(Op::pop_requests, 1);
  if (!response) return count_error(*queue.node, response.error().code);

  const std::int64_t now = clock_.wall_us();
  std::uint64_t messages = 0;
  for (const PopPart& part : response->parts) {
    const CounterHandle of_part = part.claim.queue.empty() ? queue : metrics_.of(tenant, part.claim.queue);
    const LagSum lag = lag_of(part, now);
    messages += lag.count;
    of_part.add(Op::pop_messages, lag.count);
    of_part.add(lag);
    of_part.add(Op::conflated, part.claim.deliver_from - part.claim.first);
  }
  queue.add(Op::pop_empty, messages == 0 ? 1 : 0);
}

RequestMetrics::Count<machine::Outcome> RequestMetrics::ack(const machine::Command& command) {
  AckContext plan;
  const auto view = store_.read();
  QueueIndex queues(metrics_, command.tenant, plan.queues);
  plan.node = &metrics_.node();
  if (const auto* ack = std::get_if<machine::AckCommand>(&command.body)) {
    plan.items.reserve(ack->items.size());
    mark_items(*ack, view, queues, plan);
  } else if (const auto* whole = std::get_if<machine::TransactionCommand>(&command.body)) {
    plan.transaction = true;
    for (const auto& part : whole->acks) mark_items(part, view, queues, plan);
    for (const auto& batch : whole->push.batches) plan.pushes.push_back(queues.of_queue(batch.queue));
  }
  return [plan = std::move(plan)](const RequestResult<machine::Outcome>& response) { plan.count(response); };
}

void RequestMetrics::produced(std::string_view tenant, const RequestResult<machine::Outcome>& result) {
  if (!result || !result->ok())
    return count_error(metrics_.node(), result ? result->code : result.error().code);

  const auto* step = std::get_if<machine::ProducerOutcome>(&result->body);
  const auto is_full = [](const machine::KafkaOutcome& batch) {
    return batch.code == machine::KafkaCode::not_enough_replicas;
  };
  if (step == nullptr &&
      std::ranges::any_of(std::get<machine::ProduceOutcome>(result->body).batches, is_full))
    metrics_.node().add(Op::queue_full, 1);

  const auto& appended =
      step != nullptr ? step->appended : std::get<machine::ProduceOutcome>(result->body).appended;
  const Op call = step != nullptr ? Op::transactions : Op::push_requests;
  metrics_.node().add(call, appended.empty() ? 0 : 1);
  for (const auto& [queue, messages] : appended) {
    const CounterHandle handle = metrics_.of(tenant, queue);
    if (handle.queue) handle.queue->add(call, 1);
    handle.add(Op::push_messages, messages);
  }
}

void RequestMetrics::other(const machine::Outcome& outcome) {
  OpCounters& node = metrics_.node();
  if (const auto* timers = std::get_if<machine::TimerFireOutcome>(&outcome.body)) {
    node.add(Op::timers_fired, timers->fired);
    node.add(Op::timers_dead_lettered, timers->dead_lettered);
  } else if (const auto* step = std::get_if<machine::RedriveStepOutcome>(&outcome.body)) {
    node.add(Op::redriven, step->redriven);
  } else if (const auto* cycle = std::get_if<machine::StreamsCycleOutcome>(&outcome.body)) {
    node.add(cycle->found && cycle->reason.empty() ? Op::stream_cycles : Op::stream_cycles_rejected, 1);
  }
}

// Counts the messages that are removed when a partition's start offset advances. All of them are attributed
// to the retention rule that removes the first.
void RequestMetrics::count_removal(const machine::PartitionStartSet& start, std::int64_t now_us) {
  const auto view = store_.read();
  const auto row = view->partition(start.pid);
  if (!row) return;
  if (start.log_start <= row->log_start) return;
  const auto cause = removal_cause(view, start.pid, *row, now_us);
  if (!cause) return;
  const CounterHandle queue = counters_of_queue(metrics_, *view->queue(row->queue));
  queue.add(*cause, static_cast<std::uint64_t>(start.log_start - row->log_start));
  queue.add(Op::retention_steps, 1);
}

void RequestMetrics::entry(const machine::Entry& entry) {
  for (const machine::Effect& effect : entry.effects) {
    if (const auto* created = std::get_if<machine::PartitionCreate>(&effect)) {
      metrics_.of(created->tenant, created->queue).add(Op::partitions_created, 1);
    } else if (const auto* deleted = std::get_if<machine::PartitionDelete>(&effect)) {
      const auto view = store_.read();
      const auto row = view->partition(deleted->pid);
      if (!row) continue;
      counters_of_queue(metrics_, *view->queue(row->queue)).add(Op::partitions_deleted, 1);
    } else if (const auto* start = std::get_if<machine::PartitionStartSet>(&effect)) {
      count_removal(*start, entry.now_us);
    } else if (const auto* purge = std::get_if<machine::TenantPurge>(&effect)) {
      metrics_.erase_tenant(purge->tenant);
    }
  }
}

}  // namespace queen::broker
