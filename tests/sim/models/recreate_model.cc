#include "sim/models/recreate_model.h"

#include <algorithm>
#include <limits>

namespace queen::sim {

void RecreateModel::sending(const std::string& partition, const std::string& id) {
  ++messages_[{partition, id}].in_flight;
}

void RecreateModel::rejected(const std::string& partition, const std::string& id) {
  --messages_[{partition, id}].in_flight;
}

// Returns true if the queue was certainly deleted between the two log times.
bool RecreateModel::surely_gone(std::int64_t timestamp_us, std::int64_t by_us) const {
  return std::any_of(deletions_.begin(), deletions_.end(), [&](const Times& deletion) {
    return deletion.before_us >= timestamp_us && deletion.after_us <= by_us;
  });
}

// Returns true if a deletion may have occurred between the two calls.
bool RecreateModel::may_be_deleted(Times first, Times second) const {
  if (deletions_in_flight_ > 0) return true;
  return std::any_of(deletions_.begin(), deletions_.end(), [&](const Times& deletion) {
    return deletion.after_us > first.before_us && deletion.before_us < second.after_us;
  });
}

void RecreateModel::stored(const std::string& partition, const std::string& id, std::uint64_t offset,
                           bool duplicate, Times times) {
  Message& message = messages_[{partition, id}];
  --message.in_flight;
  if (!duplicate) {
    message.stored.push_back({offset, times});
    return;
  }
  // The original of a duplicate must be in the current incarnation of the queue.
  const bool gone = std::all_of(message.stored.begin(), message.stored.end(), [&](const Push& push) {
    return surely_gone(push.times.after_us, times.before_us);
  });
  if (message.in_flight == 0 && gone)
    trace_.violate("a new queue starts empty", "{} in {} is a duplicate of a deleted message, at {}", id,
                   partition, offset);
}

void RecreateModel::deleted(bool existed, Times times) {
  --deletions_in_flight_;
  if (existed) {
    deletions_.push_back(times);
    return;
  }
  for (const auto& [key, message] : messages_)
    for (const Push& push : message.stored)
      if (push.times.after_us <= times.before_us && !may_be_deleted(push.times, times))
        trace_.violate("queues persist", "{} was stored in ({}, {}], no queue in ({}, {}]", key.second,
                       push.times.before_us, push.times.after_us, times.before_us, times.after_us);
}

void RecreateModel::delivered(const std::string& partition, const std::string& group, const LogRecord& record,
                              Times times) {
  if (!messages_.contains({partition, record.transaction_id}))
    return trace_.violate("no phantom data", "{} offset {}: {}", partition, record.offset,
                          record.transaction_id);
  if (record.payload != payload_of(record.transaction_id))
    trace_.violate("payloads are as sent", "{} offset {}: {}", partition, record.offset,
                   record.transaction_id);
  if (surely_gone(record.ts_us, times.before_us))
    trace_.violate("deleted data stays deleted", "{} offset {} {} timestamp {}, delivered in ({}, {}]",
                   partition, record.offset, record.transaction_id, record.ts_us, times.before_us,
                   times.after_us);
  delivered_[{partition, group}].emplace(record.transaction_id, record.ts_us);
}

void RecreateModel::check(const std::map<std::string, PartitionRead>& logs,
                          const std::set<std::string>& groups) {
  for (const auto& [partition, log] : logs) check_log(partition, log, groups);
  for (const auto& [key, message] : messages_) check_stored(key.first, key.second, message, logs);
  check_orders();
}

void RecreateModel::check_log(const std::string& partition, const PartitionRead& log,
                              const std::set<std::string>& groups) {
  std::uint64_t next = 0;
  std::set<std::string> once;
  for (const auto& record : log.records) {
    if (record.offset != next++)
      return trace_.violate("offsets from 0 without a gap", "{}: {} instead of {}", partition, record.offset,
                            next - 1);
    if (!once.insert(record.transaction_id).second)
      trace_.violate("stored once", "{} in {} twice", record.transaction_id, partition);
    delivered(partition, "", record,
              {std::numeric_limits<std::int64_t>::max(), std::numeric_limits<std::int64_t>::max()});
    for (const auto& group : groups)
      if (!delivered_[{partition, group}].contains({record.transaction_id, record.ts_us}))
        trace_.violate("everything is delivered", "{} group {}: offset {} {} was never delivered", partition,
                       group, record.offset, record.transaction_id);
  }
  if (log.end != next)
    trace_.violate("offsets from 0 without a gap", "{}: ends at {}, read to {}", partition, log.end, next);
}

// A message must exist unless a deletion may have followed it.
void RecreateModel::check_stored(const std::string& partition, const std::string& id, const Message& message,
                                 const std::map<std::string, PartitionRead>& logs) {
  for (const Push& push : message.stored) {
    if (may_be_deleted(push.times, {0, std::numeric_limits<std::int64_t>::max()})) continue;
    const auto log = logs.find(partition);
    const bool present = log != logs.end() && push.offset < log->second.records.size() &&
                         log->second.records[push.offset].transaction_id == id;
    if (!present)
      trace_.violate("acknowledged writes are durable", "{} in {} at offset {}", id, partition, push.offset);
  }
}

// Without a deletion between them a later push has a higher offset.
void RecreateModel::check_orders() {
  std::map<std::string, std::vector<Push>> by_partition;
  for (const auto& [key, message] : messages_)
    for (const Push& push : message.stored) by_partition[key.first].push_back(push);
  for (const auto& [partition, pushes] : by_partition) {
    for (const Push& first : pushes) {
      for (const Push& second : pushes) {
        const bool later = first.times.after_us <= second.times.before_us;
        if (later && second.offset <= first.offset && !may_be_deleted(first.times, second.times))
          trace_.violate("offsets are never reused", "{}: {} in ({}, {}] and {} in ({}, {}]", partition,
                         first.offset, first.times.before_us, first.times.after_us, second.offset,
                         second.times.before_us, second.times.after_us);
      }
    }
  }
}

void RecreateModel::check_dead_letter(const std::string& transaction_id, std::int64_t failed_at) {
  if (surely_gone(failed_at, std::numeric_limits<std::int64_t>::max()))
    trace_.violate("deleted data stays deleted", "the dead letter of {}, dead-lettered at {}", transaction_id,
                   failed_at);
}

}  // namespace queen::sim
