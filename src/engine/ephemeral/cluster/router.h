// Ephemeral queues in a cluster: sends each request to the node that owns its partition, and repeats it while
// ownership moves.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <vector>

#include "ephemeral/cluster/host.h"

namespace queen::ephemeral {

// Must be owned by a shared_ptr, which requests in flight share. Thread-safe; no call blocks. Each `done`
// runs once, on the executor.
class Router : public std::enable_shared_from_this<Router> {
 public:
  // `executor` must outlive the router.
  Router(const ClusterOptions& options, const Engine& engine, std::unique_ptr<Peers> peers,
         Executor& executor);
  void start();
  // Handles what another node passed to Peers::call(). A malformed request gets an empty response.
  void on_call(NodeId from, BytesView request, UniqueFunction<void(Bytes)> respond);

  void push(PushCall call, CallDone done);
  // A pop without a partition returns messages of one node. It tries the owner of the default partition,
  // where it also waits, and then the other nodes. `window_us` is the queue's batching window.
  std::uint64_t pop(PopRequest request, std::int64_t window_us, const TenantQuota& max, CallDone done);
  // Ends the wait of a pop. It may still return messages.
  void cancel_pop(std::uint64_t id);
  void ack(AckCall call, CallDone done);
  // Has every serving node and this one make the change, and sums their counts. After an error some may have.
  void change_queue(QueueCall call, CallDone done);

  // The steps of a shutdown. leave() hands this node's partitions to the others, and requests are still
  // routed afterwards. release_pops() ends all waits and prevents new ones.
  void leave(UniqueFunction<void()> done);
  void release_pops();

 private:
  struct Pop;
  using SharedPop = std::shared_ptr<Pop>;

  std::int64_t now() { return executor_.clock().mono_us(); }
  void try_push(const std::shared_ptr<Call>& call, std::int64_t give_up_us, CallDone done);
  void send_to_all(const std::vector<NodeId>& nodes, Call call, CallDone done);

  void pop_at_owner(const SharedPop& pop);
  void on_owner_result(const SharedPop& pop, CallResult result);
  void pop_at_others(const SharedPop& pop);
  void send_pop(const SharedPop& pop, NodeId to, std::int64_t wait_us, CallDone done);
  std::int64_t wait_left_us(const Pop& pop);
  void end_wait(const SharedPop& pop);
  void finish(const SharedPop& pop, CallResult result);

  const NodeId self_;
  const std::int64_t patience_us_;  // how long a call is awaited or repeated; outlasts a failed owner
  Executor& executor_;
  const std::shared_ptr<Host> host_;
  std::atomic<std::uint64_t> last_pop_id_{0};
  // These are used only on the executor.
  std::map<std::uint64_t, SharedPop> pops_;
  bool released_ = false;
};

}  // namespace queen::ephemeral
