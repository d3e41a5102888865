// Plans streams commands: query registration, claims, and the cycle that atomically commits state, sink
// pushes and the source ack. Windows and operators run in the client.
#include "machine/commands/streams.h"

#include <algorithm>

#include "machine/model/lease_expiry.h"
#include "machine/model/retry_policy.h"
#include "machine/plan/consume/pop.h"
#include "machine/plan/consume/redriven.h"
#include "machine/plan/cycle.h"
#include "machine/plan/tentative_cycle.h"

namespace queen::machine {
namespace detail {
namespace {

struct Query {
  Uuid id;
  store::StreamsQueryRow row;
};

// Returns the tenant's streams query with this name, if any, and the number of queries that the tenant has.
std::pair<std::optional<Query>, std::uint64_t> query_named(const View& view, std::string_view tenant,
                                                           std::string_view name) {
  std::optional<Query> found;
  std::uint64_t count = 0;
  const auto visit = [&](const store::StreamsQueryKey& key, store::StreamsQueryRow row) {
    ++count;
    if (row.name == name) found = Query{key.query_id, std::move(row)};
  };
  store::kStreamsQueries.each(view, store::kStreamsQueries.prefix(tenant), visit);
  return {std::move(found), count};
}

struct StreamsCyclePlanner {
  Cycle& cycle;  // its effects are discarded unless the whole command succeeds
  const Command& command;
  const StreamsCycleCommand& body;
  const store::Queue& queue;
  StreamsCycleOutcome& out;

  std::optional<Rollback> ack();
  std::optional<Rollback> push() {
    return push_all(cycle, command, body.push, OnDuplicate::roll_back, out.push);
  }
  void state();

 private:
  void advance(store::CursorRow& row, std::int64_t to);
  void end_lease(store::CursorRow& row, std::int64_t first);
  void delay_retry(store::CursorRow& row) const;
};

void StreamsCyclePlanner::advance(store::CursorRow& row, std::int64_t to) {
  out.ack->count = to - row.committed;
  advance_cursor(row, to);
}

void StreamsCyclePlanner::end_lease(store::CursorRow& row, std::int64_t first) {
  if (row.worker && row.batch_end >= first && row.committed >= *row.batch_end) {
    row.released = store::ReleasedLease{*row.worker, row.batch_start.value_or(first), *row.batch_end};
    reset_retry_state(row);
  }
  out.ack->lease_released = row.worker.has_value();
  clear_lease(row);
}

void StreamsCyclePlanner::delay_retry(store::CursorRow& row) const {
  constexpr std::string_view kError = "a streams cycle failed";
  // A stream-processing query does not report which message of its batch failed, so none can be moved to the
  // dead letters. Retries are therefore unlimited, unless the queue is set to block a partition whose retries
  // are used up.
  if (queue.row && holds_exhausted(*queue.row)) {
    const std::int64_t first = std::max(row.committed + 1, row.attempt_offset.value_or(0));
    if (retries_left(*queue.row, row) == 0)
      return hold_at(row, row.lease_conflated ? *row.batch_end : first, kError, cycle.now);
    ++row.batch_retry_count;
  }

  row.failure = reported_failure(row.committed + 1, kError, cycle.now);
  const std::uint32_t earlier = std::max(row.attempt_count, 1U) - 1;
  const std::int64_t delay_us = queue.row ? retry_delay_us(*queue.row, earlier, body.pid, cycle.now) : 0;
  if (delay_us > 0) row.retry_at = cycle.now + delay_us;
}

std::optional<Rollback> StreamsCyclePlanner::ack() {
  if (!body.ack) return std::nullopt;
  const StreamsCycleCommand::Ack& ack = *body.ack;
  const auto lease = store::LeaseId::parse(ack.lease_id);
  const store::Group* holder =
      body.group == kQueueMode && lease ? group_with_lease(cycle.view, body.pid, *lease) : nullptr;
  const SharedBytes group = holder != nullptr ? holder->name : SharedBytes(body.group);
  // A cycle acknowledges a number of offsets, which would not be the number of messages.
  if (const store::GroupRow* row = group_row(cycle.view, queue.tenant, queue.name, group);
      row && !row->filter.empty())
    return Rollback{"filtered_group", "a stream cannot read with a filtered group; filter in the stream"};

  auto cursor = store::cursor_of(cycle.view, body.pid, group);
  if (!ack.lease_id.empty() && (!cursor || cursor->worker != lease || !lease_live(*cursor, cycle.now)))
    return Rollback{"bad_lease", "invalid or expired lease"};
  if (ack.completed && !(cursor && cursor->batch_end))
    return Rollback{"no_batch", "the group has no leased batch in this partition"};
  if (!cursor) return std::nullopt;

  to_head_cursor(*cursor);
  const store::CursorRow before = *cursor;
  out.ack = StreamsCycleOutcome::Acked{};
  const std::int64_t first = cursor->committed + 1;
  if (ack.completed && body.release_lease) {
    advance(*cursor, *cursor->batch_end);
    end_lease(*cursor, first);
  } else if (ack.completed) {
    const std::int64_t left = *cursor->batch_end - cursor->committed;
    if (ack.count > 0) {
      advance(*cursor, cursor->committed + std::min(ack.count, left));
      cursor->batch_start = cursor->batch_start.value_or(first);
    }
    // Release the lease if no message remains in it.
    if (cursor->committed >= *cursor->batch_end) end_lease(*cursor, first);
  } else {
    if (ack.failed && cursor->batch_end >= first) delay_retry(*cursor);
    end_lease(*cursor, first);
  }

  CursorSet set{.pid = body.pid, .group = group, .row = std::move(*cursor), .queue_id = queue.hash};
  forget_failures(cycle, queue, before, set);
  emit_head_cursor(cycle, std::move(set));
  return std::nullopt;
}

void StreamsCyclePlanner::state() {
  for (const StreamsStateOp& op : body.state) {
    if (op.value)
      cycle.emit(StreamsStatePut{body.query_id, body.pid, op.key, {*op.value, cycle.now}});
    else
      cycle.emit(StreamsStateDelete{body.query_id, body.pid, op.key});
    ++out.state_ops;
  }
}

StreamsClaimOutcome::Status claim_status(const View& view, const store::Partition& partition,
                                         const std::optional<store::CursorRow>& cursor, std::int64_t now_us) {
  using Status = StreamsClaimOutcome::Status;
  if (cursor && (lease_live(*cursor, now_us) || cursor->held())) return Status::busy;
  if (cursor && cursor->redrive) return Status::backlog;
  const std::int64_t next = cursor ? cursor->committed + 1 : 0;
  if (std::max(next, store::first_readable(view, partition)) <= partition.last_offset) return Status::backlog;
  return cursor ? Status::claimed : Status::missing;
}

}  // namespace

StreamsRegisterOutcome plan(Cycle& cycle, const Command& command, const StreamsRegisterCommand& body) {
  auto [known, count] = query_named(cycle.view, command.tenant, body.name);
  StreamsRegisterOutcome out;
  out.query_id = known ? known->id : body.query_id;
  if (!known && body.queries_max && count >= *body.queries_max) {
    out.denied = true;
    return out;
  }

  out.fresh = !known;
  const bool changed = known && known->row.config_hash != body.config_hash;
  out.mismatch = changed && !body.reset;
  if (out.mismatch) return out;
  out.reset = changed;

  store::StreamsQueryRow row{
      body.name, body.source, body.sink, body.config_hash, known ? known->row.created : cycle.now, cycle.now};
  // Do not rewrite the query's row if only its update time would change.
  if (known) row.updated = known->row.updated;
  if (known && row == known->row) return out;
  row.updated = cycle.now;
  cycle.emit(StreamsQueryUpsert{command.tenant, out.query_id, std::move(row)});
  return out;
}

StreamsCycleOutcome plan(Cycle& cycle, const Command& command, const StreamsCycleCommand& body) {
  StreamsCycleOutcome out;
  const store::Queue* queue = tenants_queue_of(cycle.view, command.tenant, body.pid);
  out.found =
      queue != nullptr && store::kStreamsQueries.contains(cycle.view, {command.tenant, body.query_id});
  if (!out.found) return out;
  out.queue = queue->name;

  TentativeCycle tentative(cycle);
  StreamsCyclePlanner planner{tentative.cycle(), command, body, *queue, out};
  std::optional<Rollback> failure = planner.ack();
  if (!failure) failure = planner.push();
  if (failure) {
    out.reason = std::move(failure->reason);
    out.error = std::move(failure->error);
    out.ack.reset();
    return out;
  }

  planner.state();
  tentative.commit();
  return out;
}

StreamsClaimOutcome plan(Cycle& cycle, const Command& command, const StreamsClaimCommand& body) {
  const auto stored = store::kStreamsQueries.get(cycle.view, {command.tenant, body.query_id});
  if (!stored) return {};
  const store::StreamsQueryRow& query = *stored;
  const SharedBytes group = body.group.empty() ? "streams." + query.name : body.group;
  StreamsClaimOutcome out{.found = true,
                          .now_us = cycle.now,
                          .expires_us = cycle.now + body.lease_seconds * kSecondUs,
                          .partitions = {}};

  for (const Pid pid : body.pids) {
    StreamsClaimOutcome::Partition& result = out.partitions.emplace_back();
    result.pid = pid;
    const store::Queue* queue = tenants_queue_of(cycle.view, command.tenant, pid);
    if (queue == nullptr || queue->name != query.source) continue;
    result.name = cycle.view.partition_name(pid);

    auto cursor = store::cursor_of(cycle.view, pid, group);
    result.status = claim_status(cycle.view, cycle.view.partition(pid).value(), cursor, cycle.now);
    if (queue->row && (queue->row->pauses.stops(group.view()) || queue->row->pauses.stops(pid)))
      result.status = StreamsClaimOutcome::Status::busy;
    // A stream-processing query leases the partition here without taking messages. That lease still counts
    // towards the group's maxConcurrency, so report the partition as busy if the limit is reached.
    if (result.status == StreamsClaimOutcome::Status::claimed &&
        store::allowance_of(cycle.view, *queue, group, cycle.now).partitions == 0)
      result.status = StreamsClaimOutcome::Status::busy;
    if (result.status != StreamsClaimOutcome::Status::claimed) continue;

    clear_lease(*cursor);
    pass_removed(*cursor, store::first_readable(*queue, cycle.view.partition(pid).value()));
    cursor->batch_end = cursor->committed;
    cursor->worker = store::LeaseId{body.lease_id};
    cursor->lease_acquired = cycle.now;
    cursor->lease_expires = out.expires_us;
    cycle.emit(CursorSet{.pid = pid, .group = group, .row = *std::move(cursor), .queue_id = queue->hash});
  }
  return out;
}

}  // namespace detail

std::uint64_t StreamsCycleCommand::estimated_bytes() const {
  std::uint64_t bytes = 2 * kCommandBytes + push.estimated_bytes();
  for (const StreamsStateOp& op : state)
    bytes += kItemBytes + op.key.size() + (op.value ? op.value->size() : 0);
  return bytes;
}

bool StreamsCycleCommand::grows() const {
  return !push.batches.empty() ||
         std::ranges::any_of(state, [](const StreamsStateOp& op) { return op.value.has_value(); });
}

}  // namespace queen::machine
