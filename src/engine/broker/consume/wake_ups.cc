#include "broker/consume/wake_ups.h"

#include "base/hash.h"

namespace queen::broker {
namespace {

// Finds the waiting fetches and single-partition pops to wake after a log entry is applied, by visiting the
// entry's state changes. It ignores the kinds of change that cannot make a message available to them.
class WakeUpFinder {
 public:
  WakeUpFinder(const store::View& view, WakeUps& out) : view_(view), out_(out) {}

  // A change of a queue's options wakes all of its readers, because the options include pauses, delays and
  // limits.
  void operator()(const machine::QueueUpsert& effect) { add_queue(effect.tenant, effect.queue, {}); }
  void operator()(const machine::QueueDelete& effect) { add_queue(effect.tenant, effect.queue, {}); }
  void operator()(const machine::GroupUpsert& effect) {
    add_queue(effect.tenant, effect.queue, effect.group);
  }
  void operator()(const machine::GroupDelete& effect) {
    add_queue(effect.tenant, effect.queue, effect.group);
  }

  // An append wakes readers at once, even if its messages are delayed. The planner then tells the woken pop
  // when to try again.
  void operator()(const machine::Append& append) { add_if_unread(append.pid, kNothingRead, {}); }

  void operator()(const machine::CursorDelete& cursor) {
    add_if_unread(cursor.pid, kNothingRead, {.group = cursor.group});
  }

  // A changed cursor may make messages available to its group. If the cursor is leased, the wake-up is
  // scheduled for the lease's expiry, because the expiry itself writes no log entry that could cause one.
  void operator()(const machine::CursorSet& cursor) {
    const store::CursorRow& row = cursor.row;
    const WakeUp wake_up{.group = cursor.group.view(),
                         .at_us = row.worker ? row.lease_expires : std::nullopt};
    add_if_unread(cursor.pid, row.redrive ? kNothingRead : row.committed, wake_up);
  }

  void operator()(const auto&) {}

 private:
  static constexpr std::int64_t kNothingRead = -1;

  void add_queue(std::string_view tenant, std::string_view queue, std::optional<std::string_view> group) {
    out_.push_back({.queue = store::queue_hash(tenant, queue), .group = group});
  }

  // Fills in the partition of `wake_up`, and adds it to the result if the partition has messages after offset
  // `committed`.
  void add_if_unread(Pid pid, std::int64_t committed, WakeUp wake_up) {
    const auto partition = view_.partition(pid);
    const store::Queue* queue = partition ? view_.queue(partition->queue) : nullptr;
    if (queue == nullptr || partition->last_offset <= committed) return;

    wake_up.queue = queue->hash;
    wake_up.partition = xxh3_64(view_.partition_name(pid));
    out_.push_back(wake_up);
  }

  const store::View& view_;
  WakeUps& out_;
};

}  // namespace

PartitionKey PartitionKey::of(std::string_view tenant, std::string_view queue, std::string_view partition) {
  return {.queue = store::queue_hash(tenant, queue), .partition = xxh3_64(partition)};
}

WakeUps wake_ups_of(const store::View& view, std::span<const machine::Effect> effects) {
  WakeUps out;
  WakeUpFinder finder(view, out);
  for (const machine::Effect& effect : effects) std::visit(finder, effect);
  return out;
}

}  // namespace queen::broker
