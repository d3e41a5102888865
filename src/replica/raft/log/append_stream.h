// Sends the log to one follower. raft-rs decides which entries the follower needs and limits them by count;
// this class fills in their contents and limits the bytes in flight.
#pragma once

#include <deque>

#include "replica/raft/consensus/consensus.h"
#include "replica/raft/log/entry_cache.h"

namespace queen::replica {

// Valid for one term of leadership. Use it on the Raft thread.
class AppendStream {
 public:
  static constexpr std::uint64_t kMessageBytes = 1ULL << 20;  // a larger entry is sent alone
  static constexpr std::uint64_t kWindowBytes = 16ULL << 20;

  explicit AppendStream(const EntryReader::Source& source) : reader_(source) {}

  // See ConsensusHost::replicate().
  void request(const RaftMessage& append, std::uint64_t count);
  // Returns the next append to send, or nullopt if there is none for now.
  std::optional<RaftMessage> next(const Consensus& consensus);
  // The follower has the entries up to `index`.
  void acknowledged(EntryIndex index);
  // Appends were lost or rejected. Sends nothing until the next request().
  void reset();

 private:
  struct Sent {
    std::uint64_t last = 0, bytes = 0;
  };
  std::uint64_t window_bytes() const { return probing_ ? 1 : kWindowBytes; }

  EntryReader reader_;
  RaftMessage append_;  // the latest request
  // Entries in [first_, next_) were sent, and those in [next_, end_) are still to be sent. All 0 after
  // reset().
  std::uint64_t first_ = 0, next_ = 0, end_ = 0;
  bool requested_ = false;  // no append was sent since the latest request
  bool probing_ = true;     // it is not yet known whether the follower's log matches
  std::deque<Sent> in_flight_;
  std::uint64_t in_flight_bytes_ = 0;
};

}  // namespace queen::replica
