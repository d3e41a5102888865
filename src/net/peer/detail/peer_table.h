// The addresses of the other nodes, and the send queue and reconnect delay of each node and channel. This is
// the only state that the callers of the transport share with its threads. No I/O. Thread-safe.
#pragma once

#include <array>
#include <chrono>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/mutex.h"
#include "peer/transport.h"

namespace queen::peer::detail {

// When the table is full, the node that was used least recently is removed, announced ones first.
inline constexpr std::size_t kPeersMax = 256;
inline constexpr std::int64_t kBackoffUsMin = 50'000;
inline constexpr std::int64_t kBackoffUsMax = 1'000'000;

class PeerTable {
 public:
  PeerTable(NodeId self, std::uint64_t queue_bytes_max, Clock& clock)
      : self_(self), queue_bytes_max_(queue_bytes_max), clock_(clock) {}

  // An announced address never replaces a configured one.
  enum class Source : bool { announced, configured };
  // Returns the node whose connections are now out of date, if any: `node` if its address changed, or the
  // node that was removed to make room.
  std::optional<NodeId> set_address(NodeId node, std::string address, Source source);
  std::string own_address() const;

  // After `wake`, the caller must make the channel's thread call address_to_dial() or take(). Further pushes
  // return `queued` until one of those finds the queue empty, so a burst costs one wake-up.
  enum class Pushed : std::uint8_t { dropped, queued, wake };
  Pushed push(NodeId to, Channel channel, Bytes message);
  // Returns nullopt if nothing is queued.
  std::optional<std::string> address_to_dial(NodeId to, Channel channel);
  // Removes messages from the queue until they amount to `bytes` or it is empty.
  std::vector<Bytes> take(NodeId to, Channel channel, std::size_t bytes);

  void connected(NodeId to, Channel channel);
  // Drops the queue, and every message that is pushed during the reconnect delay.
  void failed(NodeId to, Channel channel);
  void reset_backoff(NodeId node);

  // Drops all later pushes, and waits until the queued messages are written or `timeout` has passed.
  void close(std::chrono::milliseconds timeout);

 private:
  struct Outbox {
    std::deque<Bytes> messages;
    std::uint64_t bytes = 0;
    bool active = false;  // the channel's thread will look at `messages` again
    std::int64_t backoff_us = 0;
    std::optional<std::int64_t> retry_at_us, connected_at_us;
  };
  struct Peer {
    std::string address;
    Source source = Source::announced;
    std::uint64_t last_use = 0;
    std::array<Outbox, kChannels> outboxes;
  };
  Outbox* find(NodeId node, Channel channel) REQUIRES(mutex_);
  void deactivate(Outbox& outbox) REQUIRES(mutex_);
  static void reset_backoff(Peer& peer);

  const NodeId self_;
  const std::uint64_t queue_bytes_max_;
  Clock& clock_;
  mutable Mutex mutex_;
  ConditionVariable deactivated_;
  std::string own_address_ GUARDED_BY(mutex_);
  std::map<NodeId, Peer> peers_ GUARDED_BY(mutex_);
  std::uint64_t uses_ GUARDED_BY(mutex_) = 0;
  bool closed_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::peer::detail
