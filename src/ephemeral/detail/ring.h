// One partition of an ephemeral queue: its messages and a cursor per group. Not thread-safe.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <tuple>
#include <vector>

namespace queen::ephemeral::detail {

using Payload = std::shared_ptr<const std::string>;

struct StoredMessage {
  Payload payload;
  std::int64_t at_us = 0;   // push time on the monotonic clock
  std::uint64_t order = 0;  // push order across the whole engine
};

// A message that was delivered to a group and is not settled yet.
struct InFlight {
  std::uint32_t deliveries = 0;
  std::uint32_t failures = 0;    // expired leases and `failed` acks; compared with the retry limit
  std::int64_t lease_until = 0;  // 0: awaiting redelivery
  bool expired = false;          // the lease expired; an ack is still accepted before redelivery
};

struct Cursor {
  std::uint64_t next = 0;                       // the first message never delivered
  std::map<std::uint64_t, InFlight> in_flight;  // by sequence number
  std::set<std::uint64_t> to_redeliver;         // unsettled messages awaiting redelivery
  std::uint64_t skipped = 0;                    // messages evicted before delivery
  std::uint64_t settled_below() const {
    return in_flight.empty() ? next : std::min(next, in_flight.begin()->first);
  }
};

class Ring;
// A queue's leases as (expiry, ring, cursor, sequence number), earliest first.
using LeaseSet = std::set<std::tuple<std::int64_t, Ring*, Cursor*, std::uint64_t>>;

struct Delivered {
  std::uint64_t seq = 0;
  std::uint32_t attempts = 0;
  Payload payload;
};
enum class AckAction : std::uint8_t { done, retry, failed };
enum class SettleResult : std::uint8_t { acked, exhausted, redelivered, unknown };

class Ring {
 public:
  // `epoch` distinguishes this ring from earlier ones with the same name. `leases` must outlive the ring.
  Ring(std::string name, std::uint64_t epoch, LeaseSet& leases)
      : name_(std::move(name)), epoch_(epoch), leases_(leases) {}

  const std::string& name() const { return name_; }
  std::uint64_t epoch() const { return epoch_; }
  std::uint64_t head() const { return head_; }  // the sequence number of front()
  bool empty() const { return messages_.empty(); }
  std::size_t length() const { return messages_.size(); }
  std::int64_t bytes() const { return bytes_; }  // payloads only
  const StoredMessage& front() const { return messages_.front(); }
  std::map<std::string, Cursor, std::less<>>& cursors() { return cursors_; }
  const std::map<std::string, Cursor, std::less<>>& cursors() const { return cursors_; }

  void append(StoredMessage message);
  // Finds or creates the group's cursor. A new cursor starts at the oldest message.
  Cursor& cursor(std::string_view group) {
    const auto at = cursors_.find(group);
    if (at != cursors_.end()) return at->second;
    return cursors_.emplace(group, Cursor{head_, {}, {}, 0}).first->second;
  }
  Cursor* find(std::string_view group) {
    const auto at = cursors_.find(group);
    return at != cursors_.end() ? &at->second : nullptr;
  }
  // Returns the number of messages that can be delivered now.
  std::uint64_t available(const Cursor& cursor) const {
    return cursor.to_redeliver.size() + tail() - cursor.next;
  }
  // Returns the number of unsettled messages, which is all of them if `cursor` is null.
  std::uint64_t pending(const Cursor* cursor) const {
    return cursor == nullptr ? length() : cursor->in_flight.size() + tail() - cursor->next;
  }

  // Visits the payloads that take() would deliver, in order, until `visit` returns false.
  template <class Visit>
  void peek(const Cursor& cursor, const Visit& visit) const {
    for (const std::uint64_t seq : cursor.to_redeliver)
      if (!visit(*at(seq).payload)) return;
    for (std::uint64_t seq = cursor.next; seq < tail(); ++seq)
      if (!visit(*at(seq).payload)) return;
  }
  // Delivers up to `count` messages, redeliveries first. A `lease_until` of 0 settles them immediately.
  void take(Cursor& cursor, std::uint64_t count, std::int64_t lease_until, std::vector<Delivered>& out);
  // Applies an ack. The group drops the message after `failures_max` failures.
  SettleResult settle(Cursor& cursor, std::uint64_t seq, AckAction action, std::uint32_t failures_max);
  // Expires a lease. Returns false if the group dropped the message because it reached `failures_max`.
  bool expire(Cursor& cursor, std::uint64_t seq, std::uint32_t failures_max);
  // Removes the oldest message. If `skip` is set, groups that have not received it count it as skipped.
  StoredMessage drop_front(bool skip);
  // Returns whether every group has settled the oldest message. False if there are no groups.
  bool front_settled() const;
  // Removes all messages and leases, and moves every cursor to the end.
  void clear();

 private:
  std::uint64_t tail() const { return head_ + messages_.size(); }
  const StoredMessage& at(std::uint64_t seq) const { return messages_[seq - head_]; }
  void end_lease(Cursor& cursor, std::uint64_t seq, InFlight& delivery);

  const std::string name_;
  const std::uint64_t epoch_;
  LeaseSet& leases_;
  std::deque<StoredMessage> messages_;
  std::uint64_t head_ = 0;  // sequence number of messages_.front()
  std::int64_t bytes_ = 0;
  std::map<std::string, Cursor, std::less<>> cursors_;  // by group
};

}  // namespace queen::ephemeral::detail
