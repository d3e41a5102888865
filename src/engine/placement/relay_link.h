// The relayed calls between this node and one other, in both directions. relay.h explains the protocol, and
// docs/formats/placement.md has the bytes.
//
// No request or response is sent twice. Losses are found by asking about the calls that take long, and by
// silence.
#pragma once

#include <deque>
#include <map>
#include <span>

#include "placement/relay.h"

namespace queen::placement {

// The header of a message. It is placed after the payload, so that removing it moves no bytes.
struct RelayTrailer {
  enum class Kind : std::uint8_t {
    // From the caller. The payload of all but `request` is a list of calls.
    request,
    keep,  // the caller still wants these calls; the server replies `alive`
    ask,   // the server replies `lost` for each of these calls that it is not running
    cancel,
    delivered,
    undelivered,
    // From the server.
    response,
    held_response,  // the server waits for `delivered` or `undelivered`
    refused,
    lost,
    alive,
  };
  BOOST_DESCRIBE_NESTED_ENUM(Kind, request, keep, ask, cancel, delivered, undelivered, response,
                             held_response, refused, lost, alive)
  static constexpr std::size_t kBytes = 36;

  Kind kind{};
  std::uint64_t call = 0;
  std::uint8_t service = 0, group = 0;
  std::uint64_t delivered = 0;  // another call, whose response has reached its client; 0 = none
  std::uint64_t cluster_id = 0;
  std::uint32_t offset = 0, total = 0;  // the position of this piece in the payload, and the payload's size
  std::uint8_t version = 1;
};
BOOST_DESCRIBE_STRUCT(RelayTrailer, (),
                      (kind, call, service, group, delivered, cluster_id, offset, total, version))

// Thread-safe. Timers and responses share ownership of the link, and may outlive the relay. After close()
// they do nothing.
class RelayLink : public std::enable_shared_from_this<RelayLink> {
 public:
  static constexpr std::size_t kPayloadBytesMax = 1U << 30;
  using Payload = std::shared_ptr<const Bytes>;  // shared by a call and the queue that sends it
  // Errors: no_leader (the request has not run, and never will), outcome_unknown. Neither has a text.
  using Outcome = RequestResult<Relay::Response>;

  // `parts` must exist until close().
  RelayLink(const Relay::Parts& parts, NodeId other) : parts_(parts), other_(other) {}

  // `id` is never used again, even after a restart. `done` runs on any thread, possibly at once.
  void call(std::uint64_t id, const Relay::Call& call, Payload request, Completer<Outcome> done);
  void cancel(std::uint64_t id);
  // Returns the request that the message completes, if any. Calls for the same channel must not overlap.
  std::optional<Relay::Incoming> receive(peer::Channel channel, const RelayTrailer& trailer, Bytes piece);
  void on_unreachable();
  // Returns whether a request of the other node is running, or its response is not yet sent.
  bool is_serving() const;
  void close();

 private:
  using Kind = RelayTrailer::Kind;
  class Step;
  struct Outgoing {
    Completer<Outcome> done;  // empty from the arrival of a held response until settle()
    std::int64_t started_us, deadline_us;
    std::size_t bytes;
    bool sent = false, cancelled = false;
  };
  struct Served {
    std::int64_t wanted_us;  // when the caller last mentioned this call
    std::stop_source cancel{};
    std::optional<peer::Channel> responded_on{};
    bool sent = false;  // the whole response has left; implies `responded_on`
    UniqueFunction<void()> undelivered{};
  };
  struct Queued {
    RelayTrailer trailer;
    Payload payload;
  };
  struct Lane {
    std::deque<Queued> queue;
    std::int64_t progress_us = 0;
    bool retrying = false;
    std::uint64_t arriving_call = 0;
    Bytes arriving;
  };

  Lane& lane(peer::Channel channel) REQUIRES(mutex_) { return lanes_[static_cast<std::size_t>(channel)]; }
  void send(Step& step, peer::Channel channel, RelayTrailer trailer, Payload payload = {}) REQUIRES(mutex_);
  void send_list(Step& step, peer::Channel channel, Kind kind, std::span<const std::uint64_t> ids)
      REQUIRES(mutex_);
  bool send_piece(peer::Channel channel, RelayTrailer trailer, BytesView piece) REQUIRES(mutex_);
  void flush(Step& step, peer::Channel channel) REQUIRES(mutex_);
  bool is_obsolete(const RelayTrailer& message) const REQUIRES(mutex_);
  void on_sent(const RelayTrailer& message) REQUIRES(mutex_);
  bool assemble(Lane& from, const RelayTrailer& trailer, Bytes& piece) REQUIRES(mutex_);

  void on_response(Step& step, const RelayTrailer& trailer, Bytes body) REQUIRES(mutex_);
  void fail(Step& step, std::uint64_t id, Kind why) REQUIRES(mutex_);
  void settle(std::uint64_t id, Kind how);

  std::optional<Relay::Incoming> accept(Step& step, const RelayTrailer& trailer, Bytes request)
      REQUIRES(mutex_);
  void respond(std::uint64_t id, Kind kind, Bytes response, UniqueFunction<void()> undelivered);
  void on_listed(Step& step, Kind kind, std::uint64_t id) REQUIRES(mutex_);
  void forget(Step& step, std::uint64_t id, Kind how) REQUIRES(mutex_);

  void keep_ticking() REQUIRES(mutex_);
  void tick();
  void expire(Step& step, bool all) REQUIRES(mutex_);
  void probe(Step& step) REQUIRES(mutex_);
  std::int64_t now_us() const { return parts_.timers.clock().mono_us(); }

  const Relay::Parts& parts_;
  const NodeId other_;
  mutable Mutex mutex_;  // is held while sending, so that `lost` cannot overtake a response
  std::map<std::uint64_t, Outgoing> calls_ GUARDED_BY(mutex_);
  std::size_t call_bytes_ GUARDED_BY(mutex_) = 0;
  std::vector<std::uint64_t> delivered_ GUARDED_BY(mutex_);  // not yet confirmed to the server
  std::map<std::uint64_t, Served> served_ GUARDED_BY(mutex_);
  std::array<Lane, peer::kChannels> lanes_ GUARDED_BY(mutex_);
  // Whether the other node has been heard since the start or since the last failure. Until then only `keep`
  // is sent: the transport accepts messages for a dead node, and a request sent there would have an unknown
  // outcome.
  bool up_ GUARDED_BY(mutex_) = false;
  std::int64_t heard_us_ GUARDED_BY(mutex_) = 0, down_us_ GUARDED_BY(mutex_) = 0;
  std::int64_t next_probe_us_ GUARDED_BY(mutex_) = 0, next_greeting_us_ GUARDED_BY(mutex_) = 0;
  bool ticking_ GUARDED_BY(mutex_) = false, closed_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::placement
