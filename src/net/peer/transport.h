// Message passing between the nodes of a cluster. It is injected, so that the simulator can replace it.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "base/bytes.h"
#include "base/result.h"
#include "peer/node_id.h"

namespace queen::peer {

// Each channel has its own connection, so that a large message on one does not delay the others.
enum class Channel : std::uint8_t {
  control,   // heartbeats, votes and acknowledgments
  log,       // log entries
  commands,  // forwarded commands and other calls between brokers
  snapshot,  // snapshot files
};
inline constexpr std::size_t kChannels = 4;

// Delivers messages at most once. Those sent to one node on one channel arrive in order, possibly with gaps.
// Thread-safe; only stop() blocks.
class Transport {
 public:
  // Called on the transport's threads: concurrently for different (node, channel) pairs, but never for the
  // same pair.
  struct Handlers {
    // On an error the connection is closed, and both nodes log the error's text.
    std::function<Status(NodeId from, Channel channel, Bytes message)> on_message;
    // The connection to a node failed or could not be made. Messages may have been lost.
    std::function<void(NodeId to, Channel channel)> on_unreachable;
  };

  virtual ~Transport() = default;
  // Starts to deliver messages. Call it once.
  virtual void start(Handlers handlers) = 0;
  // Sets the `host:port` of a node. The address of this node is announced to the nodes that it connects to;
  // they use it to respond unless they were given another.
  virtual void set_address(NodeId node, std::string address) = 0;
  // Queues a message, and connects if necessary. Returns false if the message was dropped and will never
  // arrive: the address is unknown, the node was unreachable a moment ago, or the queue is full.
  virtual bool send(NodeId to, Channel channel, Bytes message) = 0;
  // Sends what is queued for at most 100 ms and closes all connections. No handler runs after it returns.
  // Idempotent.
  virtual void stop() = 0;
};

}  // namespace queen::peer
