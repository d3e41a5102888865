// Takes requests to a node that serves their Raft group. It has a peer port of its own, so that large bodies
// delay no group's messages. Bytes: docs/formats/placement.md.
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
    // The relay starts it. A node's port is that in the map plus the number of groups.
    peer::Transport& transport;
    Executor& timers;
    Random& random;
    Logger log;
    Bounds bounds = {};
  };
  static std::unique_ptr<Relay> make(Parts parts);
  virtual ~Relay() = default;

  // Returns whether another node would serve `group` better than this one, or nobody serves it.
  virtual bool is_remote(std::size_t group) const = 0;

  struct Call {
    RelayService service{};
    std::size_t group = 0;
    Bytes request{};
    std::int64_t deadline_mono_us = 0;
    std::stop_token cancelled{};  // is passed on to the handler
    NodeId node{};                // if not 0, only this node is asked
  };
  struct Response {
    NodeId from;
    Bytes body;
    // If set, call it when the client will never get the response. Destroying it confirms the delivery, and
    // the serving node then destroys its own.
    UniqueFunction<void()> undelivered{};
  };
  // Has one other node run the request, at most once. Errors: no_leader (no node that serves the group could
  // be reached, and nothing was done), outcome_unknown, body_too_large (above 1 GiB). Ends on any thread.
  virtual Task<RequestResult<Response>> call(Call call) = 0;

  struct Incoming {
    std::size_t group = 0;
    Bytes request;
    std::stop_token cancelled;  // ends a long wait; the response may still be delivered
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
