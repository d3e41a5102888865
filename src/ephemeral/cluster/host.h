// This node's share of the ephemeral queues of a cluster. It executes the calls for the partitions that it
// owns, exchanges pings with the other nodes, and hands partitions over when their owner changes.
#pragma once

#include <map>
#include <memory>
#include <utility>

#include "ephemeral/cluster/owners.h"
#include "ephemeral/cluster/peers.h"

namespace queen::ephemeral {

struct ClusterOptions {
  NodeId self;
  std::int64_t member_ttl_us = 4'000'000;
  std::uint64_t incarnation = 0;  // random
};

// Must be owned by a shared_ptr, because callbacks may outlive it. All methods and callbacks run on the
// executor.
class Host : public std::enable_shared_from_this<Host> {
 public:
  Host(const ClusterOptions& options, Engine engine, std::unique_ptr<Peers> peers, Executor& executor);
  // Pings the other members, now and until the host is destroyed.
  void tick();

  const Owners& owners();
  // Executes a call on any node, including this one. `done` may run before this returns. `call` can be sent
  // again unless it was done.
  void send(NodeId to, Call& call, std::int64_t timeout_us, CallDone done);
  void on_call(NodeId from, Envelope<Call> call, UniqueFunction<void(Bytes)> respond);
  // Stops owning partitions. Calls `done` once they are handed over, or no other node is serving.
  void leave(UniqueFunction<void()> done);

 private:
  using PopKey = std::pair<NodeId, std::uint64_t>;  // the caller and PopCall::id
  struct ParkedPop {
    Engine::PopId id = 0;
    std::shared_ptr<CallDone> done;  // shared with the engine's callback; only one of the two calls it
  };

  // Returns a callback for any thread, which runs `work` on the executor if the host still exists.
  template <class Work>
  auto on_executor(Work work);
  std::int64_t now() { return executor_.clock().mono_us(); }
  Presence presence();
  void ping_members();
  void update_owners();
  void hand_over();
  void finish_hand_over();
  bool serves(const QueueName& name, const std::optional<std::string>& partition);
  void end_pop(PopKey key, Delivery delivery);

  void execute(NodeId from, Call& call, CallDone done);
  CallResult push(PushCall& call);
  void pop(NodeId from, const PopCall& call, CallDone done);
  void change_queue(const QueueCall& call, CallDone done);
  CallResult adopt(AdoptCall& call);

  const ClusterOptions options_;
  Engine engine_;
  const std::unique_ptr<Peers> peers_;
  Executor& executor_;
  Owners owners_;
  std::uint64_t sequence_ = 0;
  std::map<PopKey, ParkedPop> parked_;
  bool handing_over_ = false, adopt_in_flight_ = false;
  UniqueFunction<void()> on_left_;
};

}  // namespace queen::ephemeral
