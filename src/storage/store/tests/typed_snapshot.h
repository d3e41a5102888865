// Helpers for comparing the typed rows of two views.
#pragma once

#include <fmt/format.h>

#include <set>
#include <string>

#include "base/hash.h"
#include "base/invariant.h"
#include "base/text.h"
#include "store/store.h"
#include "store/typed/lookups.h"

namespace queen::store {

// A line for each row and each index entry that a view shows. Queues and groups appear by name, because their
// ids change when a store is loaded.
class TypedSnapshot {
 public:
  using Lines = std::multiset<std::string>;

  static Lines of(const TypedView& view) {
    TypedSnapshot snapshot(view);
    for (std::uint64_t id = 1; id < view.next_id(); ++id) {
      if (const Queue* queue = view.queue(QueueId{id})) snapshot.add(*queue);
      if (const Group* group = view.group(GroupId{id})) snapshot.add(*group);
    }
    for (auto pid = view.next_pid(Pid{}); pid; pid = view.next_pid(Pid{pid->value + 1})) snapshot.add(*pid);
    return std::move(snapshot.lines_);
  }

 private:
  explicit TypedSnapshot(const TypedView& view) : view_(view) {}

  void add(const Queue& queue) {
    const QueueCounters counters = view_.counters(queue.id);
    std::string line = fmt::format("queue {} {} {:x}, found {}, counters {} {} {} {} {} {}, pids",
                                   queue.tenant, queue.name, queue.row ? xxh3_64(encode_row(*queue.row)) : 0,
                                   view_.find_queue(queue.tenant, queue.name) == &queue, counters.pushed,
                                   counters.retained_bytes, counters.dead_letters, counters.last_push_us,
                                   counters.partitions, counters.groups);
    each_pid(view_, queue.id, Pid{}, [&](Pid pid) {
      line += fmt::format(" {}", pid.value);
      return true;
    });
    lines_.insert(line);
  }

  // A group that is not registered shows only in its cursors.
  void add(const Group& group) {
    if (!group.row) return;
    std::string line =
        fmt::format("group {} {} {:x}, found {}, ready", view_.queue(group.queue)->name, group.name.view(),
                    xxh3_64(encode_row(*group.row)), view_.find_group(group.queue, group.name) == &group);
    for (Pid from; const auto pid = view_.next_ready(group.id, from, kPidEnd, kNever - 1).pid;) {
      from = Pid{pid->value + 1};
      const std::int64_t at_us = ready_at(view_, *pid, group);
      const auto due = [&](std::int64_t now_us) {
        return view_.next_ready(group.id, *pid, from, now_us).pid == pid;
      };
      line += fmt::format(" {} at {} ({})", pid->value, at_us, due(at_us) && !due(at_us - 1));
    }
    lines_.insert(line);
  }

  void add(Pid pid) {
    if (const auto row = view_.partition(pid))
      lines_.insert(fmt::format("partition {} {} {}, found {}", pid.value,
                                hex_lower(encode_row(*named_partition(view_, pid))), row->retained_bytes,
                                view_.find_partition(row->queue, view_.partition_name(pid)) == pid));
    int position = 0;
    view_.each_cursor(pid, [&](const Group& group, const CursorRow& row) {
      const auto claim = row.worker ? view_.next_claim(*row.worker, pid) : std::nullopt;
      lines_.insert(fmt::format("cursor {} {} {} {:x}, found {}, claimed {}", pid.value, position++,
                                group.name.view(), xxh3_64(encode_row(row)),
                                view_.cursor(pid, group.id) == row, claim && claim->pid == pid));
      return true;
    });
    each_append(view_, pid, 0, [&](const AppendView& append) {
      lines_.insert(fmt::format("append {} {}..{} at {} {} {:x}", pid.value, append.base, append.end,
                                append.created_at, append.retained_bytes.value_or(~0U),
                                xxh3_64(append.hashes)));
      return true;
    });
  }

  const TypedView& view_;
  Lines lines_;
};

// Loads the rows of `from` into an empty store as a restart does, leaving out those that `keep` rejects.
inline Status reload(const Store& from, Store& to, FunctionRef<bool(Keyspace)> keep) {
  Status status;
  for (std::size_t i = 0; i < kKeyspaceCount && status; ++i) {
    const auto keyspace = static_cast<Keyspace>(i);
    from.scan_stored(keyspace, [&](BytesView key, BytesView value) {
      if (keep(keyspace)) status = to.load(keyspace, key, value, row_checksum(keyspace, key, value));
      return status.has_value();
    });
  }
  if (status) to.end_load();
  return status;
}

inline void reload(const Store& from, Store& to) {
  const Status loaded = reload(from, to, [](Keyspace) { return true; });
  INVARIANT(loaded.has_value(), "{}", loaded.error().what);
}

}  // namespace queen::store
