// The thread of one channel of one lane. It writes that channel's messages to all nodes, and reads and
// delivers theirs, so a slow handler or a large message on another channel does not delay it.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "base/mutex.h"
#include "peer/detail/dialer.h"
#include "peer/detail/listener.h"
#include "peer/detail/peer_table.h"

namespace queen::peer::detail {

// The most nodes that may be connected to this node on one channel.
inline constexpr std::size_t kCallersMax = 64;

// What the workers of a transport share. It outlives them.
struct WorkerContext {
  Lane lane = 0;
  const AddressBook& addresses;
  PeerTable& peers;
  Dialer& dialer;
  FailureLog& failures;
  const Transport::Handlers& handlers;
  std::uint64_t message_bytes_max = 0;
};

// The public methods are called from other threads. Only stop() blocks.
class ChannelWorker {
 public:
  ChannelWorker(Channel channel, const WorkerContext& shared) : channel_(channel), shared_(shared) {}

  void start();
  void stop();
  // Writes the messages that are queued for `to`, and connects first if necessary.
  void post_wake(NodeId to);
  // Writes them on this thread, without blocking. Returns false if post_wake() is needed instead.
  bool try_write(NodeId to);
  // Closes the connection to `to`, whose address has changed.
  void post_reconnect(NodeId to);
  // Takes over a connection from the listener. Call it on the port's thread.
  void adopt(const Caller& caller, Connection& connection);

 private:
  struct Outgoing {
    std::uint64_t attempt = 0;
    std::string address;
    std::shared_ptr<Connection> connection;  // null while it is being made
  };

  void wake(NodeId to);
  void remove_writable(NodeId to);
  void on_dialed(NodeId to, std::uint64_t attempt, DialResult result);
  void on_outgoing_failure(NodeId to, const Failure& failure);
  // Returns true if a connection was open.
  bool close_outgoing(NodeId to);
  void receive_from(const Caller& caller, Established established);
  OrRefusal<void> deliver(NodeId from, Frame frame) const;

  const Channel channel_;
  const WorkerContext shared_;
  IoThread thread_;
  Mutex mutex_;
  std::map<NodeId, std::shared_ptr<Connection>> writable_
      GUARDED_BY(mutex_);  // the outgoing connections that try_write() may use
  // Only the worker's thread uses the remaining members.
  std::map<NodeId, Outgoing> outgoing_;
  std::map<NodeId, std::shared_ptr<Connection>> incoming_;
  std::uint64_t attempts_ = 0;
};

}  // namespace queen::peer::detail
