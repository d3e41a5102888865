#include "replica/raft/log/append_stream.h"

#include <algorithm>

namespace queen::replica {

// raft-rs repeats a probe with every heartbeat. Entries that were already sent are not sent again; the empty
// append that replaces them is rejected if they were lost.
void AppendStream::request(const RaftMessage& append, std::uint64_t count) {
  const std::uint64_t from = append.index + 1;
  if (from < first_ || from > end_) {
    reset();
    first_ = next_ = from;
  }
  end_ = std::max(end_, from + count);
  append_ = append;
  requested_ = true;
}

std::optional<RaftMessage> AppendStream::next(const Consensus& consensus) {
  const bool may_send_entries = next_ < end_ && in_flight_bytes_ < window_bytes();
  if (!requested_ && !may_send_entries) return std::nullopt;
  RaftMessage append = append_;
  append.index = next_ - 1;
  append.log_term = consensus.term_at(EntryIndex{append.index});
  if (append.log_term == 0) {  // purged meanwhile
    reset();
    return std::nullopt;
  }
  if (may_send_entries) append.entries = reader_.read(EntryIndex{next_}, EntryIndex{end_ - 1}, kMessageBytes);
  if (!std::exchange(requested_, false) && append.entries.empty()) return std::nullopt;
  if (append.entries.empty()) return append;
  next_ += append.entries.size();
  Sent& sent = in_flight_.emplace_back(Sent{.last = next_ - 1});
  for (const auto& entry : append.entries) sent.bytes += entry->bytes;
  in_flight_bytes_ += sent.bytes;
  return append;
}

void AppendStream::acknowledged(EntryIndex index) {
  if (index.value + 1 >= first_) probing_ = false;
  for (; !in_flight_.empty() && in_flight_.front().last <= index.value; in_flight_.pop_front())
    in_flight_bytes_ -= in_flight_.front().bytes;
}

void AppendStream::reset() {
  first_ = next_ = end_ = 0;
  requested_ = false;
  probing_ = true;
  in_flight_.clear();
  in_flight_bytes_ = 0;
}

}  // namespace queen::replica
