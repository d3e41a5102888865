#include "ephemeral/detail/ring.h"

#include <algorithm>

namespace queen::ephemeral::detail {

void Ring::append(StoredMessage message) {
  bytes_ += static_cast<std::int64_t>(message.payload->size());
  messages_.push_back(std::move(message));
}

void Ring::end_lease(Cursor& cursor, std::uint64_t seq, InFlight& delivery) {
  if (delivery.lease_until == 0) return;
  leases_.erase({delivery.lease_until, this, &cursor, seq});
  delivery.lease_until = 0;
}

void Ring::take(Cursor& cursor, std::uint64_t count, std::int64_t lease_until,
                std::vector<Delivered>& delivered) {
  for (; count > 0 && available(cursor) > 0; --count) {
    std::uint64_t seq = cursor.next;
    if (cursor.to_redeliver.empty()) {
      ++cursor.next;
    } else {
      seq = *cursor.to_redeliver.begin();
      cursor.to_redeliver.erase(cursor.to_redeliver.begin());
    }
    InFlight& delivery = cursor.in_flight[seq];
    delivery.expired = false;
    delivered.push_back({seq, ++delivery.deliveries, at(seq).payload});
    if (lease_until == 0) {
      cursor.in_flight.erase(seq);
      continue;
    }
    delivery.lease_until = lease_until;
    leases_.emplace(lease_until, this, &cursor, seq);
  }
}

SettleResult Ring::settle(Cursor& cursor, std::uint64_t seq, AckAction action, std::uint32_t failures_max) {
  const auto found = cursor.in_flight.find(seq);
  if (found == cursor.in_flight.end()) return SettleResult::unknown;
  InFlight& delivery = found->second;
  if (delivery.lease_until == 0 && !delivery.expired) return SettleResult::unknown;
  end_lease(cursor, seq, delivery);
  // An expired lease has already been counted as a failure.
  if (action == AckAction::failed && !delivery.expired) ++delivery.failures;
  const bool exhausted = action == AckAction::failed && delivery.failures >= failures_max;
  if (action == AckAction::done || exhausted) {
    cursor.to_redeliver.erase(seq);
    cursor.in_flight.erase(found);
    return exhausted ? SettleResult::exhausted : SettleResult::acked;
  }
  delivery.expired = false;
  cursor.to_redeliver.insert(seq);
  return SettleResult::redelivered;
}

bool Ring::expire(Cursor& cursor, std::uint64_t seq, std::uint32_t failures_max) {
  const auto found = cursor.in_flight.find(seq);
  InFlight& delivery = found->second;
  end_lease(cursor, seq, delivery);
  if (++delivery.failures >= failures_max) {
    cursor.in_flight.erase(found);
    return false;
  }
  delivery.expired = true;
  cursor.to_redeliver.insert(seq);
  return true;
}

StoredMessage Ring::drop_front(bool skip) {
  const std::uint64_t seq = head_;
  for (auto& [group, cursor] : cursors_) {
    if (cursor.next == seq) {
      ++cursor.next;
      if (skip) ++cursor.skipped;
    }
    const auto found = cursor.in_flight.find(seq);
    if (found == cursor.in_flight.end()) continue;
    end_lease(cursor, seq, found->second);
    cursor.to_redeliver.erase(seq);
    cursor.in_flight.erase(found);
  }
  StoredMessage removed = std::move(messages_.front());
  messages_.pop_front();
  ++head_;
  bytes_ -= static_cast<std::int64_t>(removed.payload->size());
  return removed;
}

bool Ring::front_settled() const {
  if (cursors_.empty() || messages_.empty()) return false;
  return std::all_of(cursors_.begin(), cursors_.end(),
                     [this](const auto& one) { return one.second.settled_below() > head_; });
}

void Ring::clear() {
  for (auto& [group, cursor] : cursors_) {
    for (auto& [seq, delivery] : cursor.in_flight) end_lease(cursor, seq, delivery);
    cursor.in_flight.clear();
    cursor.to_redeliver.clear();
    cursor.next = tail();
  }
  head_ = tail();
  messages_.clear();
  bytes_ = 0;
}

}  // namespace queen::ephemeral::detail
