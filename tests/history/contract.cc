#include "history/contract.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/time_units.h"

namespace queen::history {

using machine::AckStatus;

std::string Contract::pushed(const machine::PushCommand& push,
                             const std::vector<std::vector<std::uint32_t>>& ids,
                             const machine::PushOutcome& outcome, std::int64_t now) {
  using Status = machine::PushItemOutcome::Status;
  for (std::size_t b = 0; b < push.batches.size(); ++b) {
    const auto& batch = push.batches[b];
    const auto& result = outcome.batches.at(b);
    const auto known = pids_.find({batch.queue.str(), batch.partition.str()});
    PartitionLog fresh{batch.queue.str(), batch.partition.str(), {}};
    PartitionLog& log = known == pids_.end() ? fresh : partitions_.at(known->second);
    const std::int64_t timestamp =
        log.messages.empty() ? now : std::max(now, log.messages.back().timestamp + 1);
    const std::int64_t window = rules(batch.queue.str()).dedup_window * kSecondUs;
    const std::size_t before = log.messages.size();
    for (std::size_t i = 0; i < ids[b].size(); ++i) {
      std::set<std::uint64_t> originals;
      for (std::size_t at = 0; at < log.messages.size(); ++at) {
        const bool inside = at >= before || log.messages[at].timestamp >= now - window;
        if (log.messages[at].id == ids[b][i] && (at >= before || (window > 0 && inside)))
          originals.insert(at);
      }
      const auto& item = result.items.at(i);
      const bool duplicate = item.status == Status::duplicate;
      if (duplicate != !originals.empty() || item.status == Status::too_large)
        return fmt::format("push of {}: duplicate {} but {} originals exist", ids[b][i], duplicate,
                           originals.size());
      if (duplicate && !originals.contains(item.offset))
        return fmt::format("push of {}: a duplicate of offset {}", ids[b][i], item.offset);
      if (duplicate) continue;
      if (item.offset != log.messages.size())
        return fmt::format("push: offset {}, expected {}", item.offset, log.messages.size());
      log.messages.push_back({ids[b][i], timestamp});
    }
    if (known != pids_.end()) {
      if (result.pid.value != known->second) return "push: the partition id changed";
    } else if (!log.messages.empty()) {
      pids_[{batch.queue.str(), batch.partition.str()}] = result.pid.value;
      partitions_[result.pid.value] = std::move(fresh);
    }
  }
  return {};
}

std::int64_t Contract::deliverable_to(const PartitionLog& partition, const GroupCursor& cursor,
                                      std::int64_t now) const {
  const auto found = queues_.find(partition.queue);
  const QueueRules rules = found == queues_.end() ? QueueRules() : found->second;
  const auto oldest = static_cast<std::size_t>(cursor.committed + 1);
  if (oldest >= partition.messages.size() || now < cursor.retry_at) return -1;
  if (rules.window > 0 && now - partition.messages[oldest].timestamp < rules.window * kSecondUs) return -1;
  auto last = std::ssize(partition.messages) - 1;
  while (last >= 0 &&
         now - partition.messages[static_cast<std::size_t>(last)].timestamp < rules.delay * kSecondUs)
    --last;
  return last;
}

void Contract::register_group(const machine::PopCommand& pop, std::int64_t now) {
  // Pinned pops do not register the group.
  if (pop.partition) return;
  queues_[pop.queue];
  groups_.try_emplace({pop.queue, pop.group},
                      Registration{pop.group == machine::kQueueMode ||
                                       pop.subscription.mode == machine::Subscription::Mode::all,
                                   now});
}

GroupCursor& Contract::cursor_of(std::uint64_t pid, const machine::PopCommand& pop, std::int64_t now) {
  const CursorKey key{pid, pop.group};
  if (const auto found = cursors_.find(key); found != cursors_.end()) return found->second;
  GroupCursor cursor;
  const auto& messages = partitions_.at(pid).messages;
  const auto group = groups_.find({pop.queue, pop.group});
  const bool all = pop.group == machine::kQueueMode ||
                   (group != groups_.end() ? group->second.all
                                           : pop.subscription.mode == machine::Subscription::Mode::all);
  if (!all && group == groups_.end()) cursor.committed = std::ssize(messages) - 1;
  if (!all && group != groups_.end())
    cursor.committed = std::count_if(messages.begin(), messages.end(),
                                     [&](const auto& m) { return m.timestamp < group->second.at; }) -
                       1;
  (void)now;
  return cursors_[key] = cursor;
}

void Contract::forget_unset(const std::function<bool(const CursorKey&)>& unset) {
  std::erase_if(cursors_, [&](const auto& row) {
    const auto& [key, cursor] = row;
    return cursor.committed == -1 && !cursor.lease &&
           !groups_.contains({partitions_.at(key.first).queue, key.second}) && unset(key);
  });
}

void Contract::completed(const CursorKey& key, std::int64_t offset) {
  std::erase_if(of_current_groups_, [&](const auto& row) {
    const DeadLetter& one = row.first;
    if (one.pid != key.first || one.group != key.second || one.offset != offset) return false;
    dead_lettered_.erase(dead_lettered_.find(one));
    return true;
  });
}

std::string Contract::check_claim(const machine::PopCommand& pop, const machine::PopClaim& claim,
                                  std::int64_t now, std::uint32_t& capacity) {
  const auto partition = partitions_.find(claim.pid.value);
  if (partition == partitions_.end() || partition->second.queue != pop.queue)
    return fmt::format("claim of pid {}: not a partition of {}", claim.pid.value, pop.queue);
  if (pop.partition && *pop.partition != partition->second.name) return "claim outside the pinned partition";
  GroupCursor& cursor = cursor_of(claim.pid.value, pop, now);
  if (cursor.lease && cursor.lease->live_at(now)) return "claim of a leased partition";
  const std::int64_t first = cursor.committed + 1;
  const std::int64_t last = std::min(deliverable_to(partition->second, cursor, now),
                                     first + static_cast<std::int64_t>(capacity) - 1);
  if (last < first) return fmt::format("claim of pid {} where nothing is deliverable", claim.pid.value);
  if (static_cast<std::int64_t>(claim.first) != first || static_cast<std::int64_t>(claim.last) != last)
    return fmt::format("claim of {}..{} instead of {}..{}", claim.first, claim.last, first, last);
  capacity -= static_cast<std::uint32_t>(last - first + 1);
  for (std::int64_t offset = first; cursor.lease && offset <= cursor.lease->last; ++offset)
    if (offset == first || cursor.expiries[offset] == 0) ++cursor.expiries[offset];
  if (pop.commit_on_delivery) {
    for (std::int64_t offset = first; offset <= last; ++offset)
      completed({claim.pid.value, pop.group}, offset);
    if (claim.delivery_attempt != 1) return "an attempt above 1 with commit at delivery";
    cursor.committed = last;
    cursor.lease.reset();
    cursor.attempts_known = cursor.retries_known = false;
    return {};
  }
  before_[{{claim.pid.value, pop.group}, pop.lease_id.str()}] = {cursor.attempt_offset, cursor.attempts,
                                                                 cursor.attempts_known};
  const std::uint32_t attempt = cursor.attempt_offset == first ? cursor.attempts + 1 : 1;
  if (cursor.attempts_known && claim.delivery_attempt != attempt)
    return fmt::format("attempt {} instead of {}", claim.delivery_attempt, attempt);
  cursor.attempt_offset = first;
  cursor.attempts = claim.delivery_attempt;
  cursor.attempts_known = true;
  const std::int64_t seconds = pop.lease_seconds > 0 ? pop.lease_seconds : rules(pop.queue).lease_time;
  cursor.lease =
      HeldLease{pop.lease_id.str(), first, last, now + std::max<std::int64_t>(seconds, 1) * kSecondUs};
  return {};
}

std::string Contract::popped(const machine::PopCommand& pop, const machine::PopOutcome& outcome,
                             std::int64_t now) {
  register_group(pop, now);
  std::uint32_t capacity = pop.batch;
  std::set<std::uint64_t> claimed;
  for (const auto& claim : outcome.claims) {
    if (!claimed.insert(claim.pid.value).second) return "a partition claimed twice";
    if (auto text = check_claim(pop, claim, now, capacity); !text.empty()) return text;
  }
  const std::size_t limit = pop.partition ? 1 : pop.partitions_max;
  if (claimed.size() > limit) return "more partitions than requested";
  // A pop that is not full must have claimed every ready partition.
  if (capacity == 0 || claimed.size() == limit) return {};
  for (const auto& [pid, partition] : partitions_) {
    if (partition.queue != pop.queue || claimed.contains(pid)) continue;
    if (pop.partition && *pop.partition != partition.name) continue;
    const GroupCursor& cursor = cursor_of(pid, pop, now);
    if (cursor.lease && cursor.lease->live_at(now)) continue;
    if (deliverable_to(partition, cursor, now) > cursor.committed)
      return fmt::format("pid {} is ready for {} and was not claimed", pid, pop.group);
  }
  return {};
}

void Contract::on_release(const std::string& group, const std::string& lease_id) {
  for (auto& [key, cursor] : cursors_) {
    if (key.second != group || !cursor.lease || cursor.lease->id != lease_id) continue;
    cursor.lease.reset();
    const Attempts& before = before_.at({key, lease_id});
    cursor.attempt_offset = before.offset;
    cursor.attempts = before.count;
    cursor.attempts_known = before.known;
  }
}

std::string Contract::on_seek(const machine::SeekCommand& seek, const machine::SeekOutcome& outcome) {
  std::uint32_t count = 0;
  for (const auto& [pid, partition] : partitions_) {
    if (partition.queue != seek.queue || (seek.partition && *seek.partition != partition.name)) continue;
    ++count;
    const auto& messages = partition.messages;
    const auto wanted = std::find_if(messages.begin(), messages.end(), [&](const StoredMessage& message) {
      return seek.since_us && message.timestamp >= *seek.since_us;
    });
    GroupCursor& cursor = cursors_[{pid, seek.group}];
    cursor.committed = wanted - messages.begin() - 1;
    cursor.lease.reset();
    cursor.retry_at = 0;
    cursor.expiries.clear();
    cursor.retries_known = cursor.attempts_known = false;
  }
  if (outcome.found != (count > 0) && !(count == 0 && !seek.partition))
    return fmt::format("seek: found {} but {} partitions exist", outcome.found, count);
  return outcome.partitions == count
             ? ""
             : fmt::format("seek: {} partitions instead of {}", outcome.partitions, count);
}

std::string Contract::renewed(const machine::RenewCommand& renew, const machine::RenewOutcome& outcome,
                              std::int64_t now) {
  std::uint32_t count = 0;
  std::optional<std::int64_t> earliest;
  for (auto& [key, cursor] : cursors_) {
    if (!cursor.lease || cursor.lease->id != renew.lease_id || !cursor.lease->live_at(now)) continue;
    cursor.lease->expires = std::max(cursor.lease->expires, now + renew.seconds * kSecondUs);
    earliest = std::min(earliest.value_or(cursor.lease->expires), cursor.lease->expires);
    ++count;
  }
  if (outcome.renewed != count) return fmt::format("renewed {} instead of {}", outcome.renewed, count);
  return outcome.expires_at == earliest ? "" : "wrong expiry after renewal";
}

void Contract::group_deleted(const machine::GroupDeleteCommand& deletion) {
  std::erase_if(cursors_, [&](const auto& row) {
    return row.first.second == deletion.group && partitions_.at(row.first.first).queue == deletion.queue;
  });
  if (!deletion.keep_registration) groups_.erase({deletion.queue, deletion.group});

  // Without its cursors, a group keeps only the dead letters from after its registration.
  const auto registration = groups_.find({deletion.queue, deletion.group});
  std::erase_if(of_current_groups_, [&](const auto& row) {
    const auto& [one, failed_at] = row;
    if (one.group != deletion.group || partitions_.at(one.pid).queue != deletion.queue) return false;
    return registration == groups_.end() || registration->second.at > failed_at;
  });
}

struct Contract::Target {
  std::uint64_t pid = 0;
  std::string lease_id;
  std::vector<std::size_t> items;
};

namespace {

constexpr std::string_view kLease = "lease", kUnresolvable = "unresolvable", kCommitted = "already committed";

int precedence(AckStatus status) {
  return status == AckStatus::dlq ? 3 : status == AckStatus::failed ? 2 : status == AckStatus::retry ? 1 : 0;
}

// The expected outcome of one ack item.
struct Expected {
  std::string_view error;  // a substring of the error; empty for success
  bool dlq = false, noop = false;
};

std::string compare(const machine::AckItemOutcome& got, const Expected& want, bool released) {
  if (got.success != want.error.empty() || got.error.find(want.error) == std::string::npos)
    return fmt::format("ack: success {} error '{}', not '{}'", got.success, got.error, want.error);
  if (got.dlq != want.dlq) return fmt::format("ack: dlq {}", got.dlq);
  if (got.noop != want.noop) return fmt::format("ack: noop {}", got.noop);
  if (got.lease_released != released) return fmt::format("ack: leaseReleased {}", got.lease_released);
  return {};
}

// The result of acking a leased batch.
struct Settled {
  std::int64_t cursor = -1;
  bool released = false, fresh_start = false;
  std::uint32_t retries = 0;
  std::vector<std::int64_t> dead_lettered, dropped;
};
Settled settle(const GroupCursor& cursor, const QueueRules& rules,
               const std::map<std::int64_t, AckStatus>& named) {
  Settled out{cursor.committed, false, false, cursor.retries, {}, {}};
  const auto head = std::find_if(named.begin(), named.end(),
                                 [](const auto& item) { return item.second != AckStatus::completed; });
  for (auto at = named.begin(); at != head; ++at) out.cursor = at->first;
  if (head == named.end()) {
    out.released = out.fresh_start = out.cursor == cursor.lease->last;
    return out;
  }
  out.released = true;
  const bool spent = cursor.retries >= static_cast<std::uint32_t>(std::max(rules.retry_limit, 0));
  if (head->second == AckStatus::retry) return out;
  if (head->second == AckStatus::failed && !spent) {
    ++out.retries;
    return out;
  }
  out.fresh_start = true;
  const auto give_up = [&](std::int64_t offset, AckStatus status) {
    (status == AckStatus::dlq || rules.dead_letters ? out.dead_lettered : out.dropped).push_back(offset);
    out.cursor = offset;
  };
  give_up(head->first, head->second);
  const std::int64_t covered =
      std::find_if(named.rbegin(), named.rend(),
                   [](const auto& item) { return item.second == AckStatus::completed; }) == named.rend()
          ? -1
          : std::find_if(named.rbegin(), named.rend(), [](const auto& item) {
              return item.second == AckStatus::completed;
            })->first;
  for (std::int64_t offset = head->first + 1; offset <= cursor.lease->last; ++offset) {
    const auto item = named.find(offset);
    if (item == named.end() && offset > covered) break;
    if (item == named.end() || item->second == AckStatus::completed) {
      out.cursor = offset;
      continue;
    }
    if (item->second == AckStatus::retry || (item->second == AckStatus::failed && !spent)) break;
    give_up(offset, item->second);
  }
  return out;
}

}  // namespace

std::string Contract::check_target(const Target& target, const machine::AckCommand& ack,
                                   const std::vector<std::uint32_t>& ids, const machine::AckOutcome& outcome,
                                   std::int64_t now) {
  const auto expect_all = [&](std::string_view error) {
    std::string text;
    for (const std::size_t item : target.items)
      if (text.empty()) text = compare(outcome.items[item], {error, false, false}, false);
    return text;
  };
  const auto found = cursors_.find({target.pid, ack.group});
  if (found == cursors_.end() || !found->second.stored) {
    for (const std::size_t item : target.items)
      if (outcome.items[item].success) return "an ack of a group without a cursor succeeded";
    return {};
  }
  GroupCursor& cursor = found->second;
  const auto& messages = partitions_.at(target.pid).messages;
  const bool live = cursor.lease && cursor.lease->live_at(now);
  // Returns the offset of the id's `mention`-th occurrence (from 0) in [from, to], or else of its last one.
  const auto find = [&](std::uint32_t id, std::int64_t from, std::int64_t to,
                        std::size_t mention = 0) -> std::optional<std::int64_t> {
    std::optional<std::int64_t> at;
    for (std::int64_t offset = std::max<std::int64_t>(from, 0); offset <= to && offset < std::ssize(messages);
         ++offset) {
      if (messages[static_cast<std::size_t>(offset)].id != id) continue;
      at = offset;
      if (mention-- == 0) break;
    }
    return at;
  };
  if (!target.lease_id.empty() && !(live && cursor.lease->id == target.lease_id)) {
    if (!cursor.settled || cursor.settled->id != target.lease_id) return expect_all(kLease);
    for (const std::size_t item : target.items) {  // a retried ack
      const bool inside = find(ids[item], cursor.settled->first, cursor.settled->last).has_value();
      const bool dead = std::ranges::any_of(of_current_groups_, [&](const auto& row) {
        const DeadLetter& one = row.first;
        return one.pid == target.pid && one.group == ack.group && one.offset >= cursor.settled->first &&
               one.offset <= cursor.settled->last &&
               messages[static_cast<std::size_t>(one.offset)].id == ids[item];
      });
      const bool completes = ack.items[item].status == AckStatus::completed;
      const auto& got = outcome.items[item];
      if (got.success != (inside && (completes || dead)) || got.dlq != (got.success && !completes) ||
          (inside && !got.lease_released))
        return "a retried ack has a different outcome";
    }
    return {};
  }
  const std::int64_t to = live ? cursor.lease->last : std::ssize(messages) - 1;
  std::map<std::int64_t, AckStatus> named;
  std::map<std::size_t, std::int64_t> offsets;
  std::map<std::uint32_t, std::size_t> mentions;
  for (const std::size_t item : target.items) {
    const auto offset = find(ids[item], cursor.committed + 1, to, mentions[ids[item]]++);
    if (!offset) continue;
    offsets[item] = *offset;
    auto& status = named.try_emplace(*offset, ack.items[item].status).first->second;
    if (precedence(ack.items[item].status) > precedence(status)) status = ack.items[item].status;
  }
  const std::int64_t committed = cursor.committed;
  Settled settled{committed, false, false, cursor.retries, {}, {}};
  if (live && !named.empty()) {
    // If the retry count was unspecified, History::compare_rows() has copied it from the node.
    settled = settle(cursor, rules(partitions_.at(target.pid).queue), named);
  } else if (!named.empty()) {  // no live lease
    for (const auto& [offset, status] : named) {
      if (status != AckStatus::completed) break;
      settled.cursor = offset;
    }
  }
  for (const std::size_t item : target.items) {
    Expected want;
    const auto offset = offsets.find(item);
    const AckStatus status = ack.items[item].status;
    if (offset != offsets.end() && !live && (status == AckStatus::failed || status == AckStatus::dlq))
      want.error = "no live lease";
    else if (offset != offsets.end())
      want.dlq = ack.items[item].status != AckStatus::completed &&
                 std::find(settled.dead_lettered.begin(), settled.dead_lettered.end(), offset->second) !=
                     settled.dead_lettered.end();
    else if (!find(ids[item], 0, committed))
      want.error = kUnresolvable;
    else if (ack.items[item].status == AckStatus::completed)
      want.noop = true;
    else
      want.error = kCommitted;
    if (auto text = compare(outcome.items[item], want, settled.released); !text.empty())
      return fmt::format("{} (item {} of id {})", text, item, ids[item]);
  }
  for (const std::int64_t offset : settled.dead_lettered) {
    const DeadLetter dead_letter{target.pid, ack.group, offset, cursor.retries + cursor.expiries[offset]};
    dead_lettered_.insert(dead_letter);
    of_current_groups_.emplace(dead_letter, now);
  }
  for (std::int64_t offset = committed + 1; offset <= settled.cursor; ++offset)
    if (!named.contains(offset) || named.at(offset) == AckStatus::completed) completed(found->first, offset);
  const bool moved = settled.cursor != committed;
  cursor.committed = settled.cursor;
  if (moved && cursor.attempt_offset) cursor.attempt_offset = settled.cursor + 1;
  if (!live && moved) {
    cursor.retry_at = 0;
    cursor.lease.reset();
    cursor.attempts_known = cursor.retries_known = false;
    return {};
  }
  if (settled.retries > cursor.retries)
    cursor.retry_at = now + rules(partitions_.at(target.pid).queue).retry_delay_ms * kMsUs;
  cursor.retries = settled.retries;
  if (moved && settled.released && !settled.fresh_start) cursor.attempts_known = false;
  if (settled.fresh_start) {
    cursor.retries = cursor.attempts = 0;
    cursor.attempt_offset.reset();
    cursor.attempts_known = true;
  }
  if (settled.released) {
    if (settled.cursor == cursor.lease->last) cursor.settled = cursor.lease;
    cursor.lease.reset();
  }
  return {};
}

std::string Contract::acked(const machine::AckCommand& ack, const std::vector<std::uint32_t>& ids,
                            const machine::AckOutcome& outcome, std::int64_t now) {
  std::vector<Target> targets;
  for (std::size_t i = 0; i < ack.items.size(); ++i) {
    const std::uint64_t pid = std::stoull(ack.items[i].partition_id.str());
    const auto at = std::find_if(targets.begin(), targets.end(), [&](const Target& target) {
      return target.pid == pid && target.lease_id == ack.items[i].lease_id;
    });
    if (at == targets.end())
      targets.push_back({pid, ack.items[i].lease_id.str(), {i}});
    else
      at->items.push_back(i);
  }
  for (const Target& target : targets)
    if (auto text = check_target(target, ack, ids, outcome, now); !text.empty()) return text;
  return {};
}

}  // namespace queen::history
