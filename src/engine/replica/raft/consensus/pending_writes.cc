#include "replica/raft/consensus/pending_writes.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::replica {

void PendingWrites::start(std::uint64_t number, Truncates truncates) {
  started_ = number;
  if (truncates == Truncates::yes) last_truncation_ = number;
}

void PendingWrites::finish(std::uint64_t number) {
  INVARIANT(number <= started_, "write {} is durable, but the last one is {}", number, started_);
  finished_ = std::max(finished_, number);
}

void PendingWrites::hold(RaftMessage message) {
  if (held_.size() == kHeldMessagesMax) held_.pop_front();
  held_.push_back({started_, std::move(message)});
}

std::optional<RaftMessage> PendingWrites::release() {
  if (held_.empty() || held_.front().write > finished_) return std::nullopt;
  RaftMessage message = std::move(held_.front().message);
  held_.pop_front();
  return message;
}

}  // namespace queen::replica
