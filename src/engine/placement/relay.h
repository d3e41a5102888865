// Takes requests to a node that serves their Raft group. The relay has its own lane of the peer port, so that
// large bodies do not delay the messages of any group. Bytes: docs/formats/placement.md.
//
// A relayed request may be a push or a pop, so it must run at most once, although the transport loses
// messages and nodes die. The rule is that a request goes to another node only if it is known not to have
// run: the server has refused it, or it never left this node whole. After any other failure the client is
// told that the outcome is unknown. If the relay retried on a mere timeout, a server whose response was lost
// would already have stored the push, and the next server would store it again.
//
// A call that goes well takes two messages. Losses are found by asking about the calls that take long:
//
//   caller                             server
//     ── request ──────────────────────▶   runs it
//        ◀──────────────── response ──     (lost)
//     ── ask, once a second ───────────▶   is not running it
//     ◀──────────────────────── lost ──
//   outcome_unknown
//
// `ask` follows the request on the same ordered channel, and `lost` follows the response, so neither can
// overtake the message that it is about. Five seconds of silence end a call in the same way.
//
// The response to a pop carries leases. The server holds such a response until the caller says whether the
// client got it, and releases the leases only if it is known not to have arrived. If the caller falls silent
// instead, the client may have the messages, so the leases are left to expire.
#pragma once

#include <functional>
#include <memory>
#include <stop_token>

#include "base/async/task.h"
#include "base/log.h"
#include "base/request_error.h"
#include "peer/transport.h"
#include "placement/bounds.h"
#include "placement/map.h"

namespace queen::placement {

// What a relayed request is for. The values are sent to other nodes.
enum class RelayService : std::uint8_t { http = 1, kafka = 2, rules = 3, proxy = 4 };

// Thread-safe; only stop() and serve() block.
class Relay {
 public:
  // The references outlive it. Stop `timers` before destroying it.
  struct Parts {
    std::function<std::shared_ptr<const View>()> view;  // thread-safe
    peer::Transport& transport;                         // of peer::kRelayLane; the relay starts it
    Executor& timers;
    Random& random;
    Logger log;
    Bounds bounds = {};
  };
  static std::unique_ptr<Relay> make(Parts parts);
  virtual ~Relay() = default;

  // Returns whether another node would serve `group` better than this one, or nobody serves it.
  virtual bool is_remote(std::size_t group) const = 0;
  // Returns whether a live node has reported a replica of `group` that is ready.
  virtual bool is_ready(std::size_t group) const = 0;

  struct Call {
    RelayService service{};
    std::size_t group = 0;
    Bytes request{};
    std::int64_t deadline_mono_us = 0;
    std::stop_token cancelled{};  // reaches the handler as Incoming::cancelled
    NodeId node{};                // if not 0, only this node is asked
  };
  struct Response {
    NodeId from;
    Bytes body;
    // If it is set, call it when the client will never get the response. Destroying it without a call
    // confirms the delivery, and the serving node then drops the `undelivered` callback of its handler.
    UniqueFunction<void()> undelivered{};
  };
  // Has one other node run the request, at most once. Errors: no_leader (no node that serves the group could
  // be reached, and nothing was done), outcome_unknown, body_too_large (above 1 GiB). Ends on any thread.
  virtual Task<RequestResult<Response>> call(Call call) = 0;

  struct Incoming {
    std::size_t group = 0;
    Bytes request;
    std::stop_token cancelled;  // asks to end a long wait; the response may still be delivered
    // Call it once, on any thread. nullopt refuses the request before any effect, and another node is asked.
    // `undelivered` may be empty; it is called if the response is known not to have reached the client.
    UniqueFunction<void(std::optional<Bytes> response, UniqueFunction<void()> undelivered)> respond;
  };
  // Sets the handler of a service, which runs on a transport thread, must not block, and must not relay the
  // request again. Without one, requests are refused.
  virtual void serve(RelayService service, std::function<void(Incoming)> handler) = 0;

  // Refuses new requests from other nodes, and calls `done` once the running ones have their responses.
  virtual void drain(UniqueFunction<void()> done) = 0;
  // Stops the transport, and fails the calls in progress and all later ones.
  virtual void stop() = 0;
  // Returns metric families in the Prometheus text format.
  virtual std::string metrics_text() const = 0;
};

}  // namespace queen::placement
