// Connects a replica to its Raft replicator and to the other replicas of its group.
#pragma once

#include <memory>

#include "broker/cluster/command_intake.h"
#include "broker/cluster/command_router.h"
#include "broker/cluster/peer_calls.h"
#include "replica/raft/recovery.h"
#include "replica/raft/snapshot/snapshots.h"

namespace queen::broker {

// Thread-safe once the sequencer has been started with replicator_factory().
class ClusterReplica final : public ClusterService {
 public:
  // `admit_here` submits a command to `sequencer` once admission control lets it in. The referenced objects
  // must outlive this one.
  ClusterReplica(const ReplicaContext& context, Sequencer& sequencer, Checkpointer& checkpointer,
                 const DiskLimit& disk_limit, std::function<void(Pending)> admit_here);

  // Returns the factory that creates this replica's Raft replicator. The arguments must stay valid until the
  // factory has been called.
  replica::Factory replicator_factory(const replica::RecoveredRaft& recovered, Executors& executors,
                                      Executors& stages);
  CommandRouter& router() { return router_; }
  // Adds the cluster's status to `health`, and clears `ready` unless this node can serve its clients.
  void describe(Health& health) const;
  // Completes or fails everything that waits for another node. Blocks briefly. Call it before the sequencer
  // stops.
  void stop();

  replica::Cluster& replication() override { return *sequencer_.cluster(); }
  Task<RequestResult<Bytes>> call(NodeId to, PeerService service, Bytes request,
                                  std::int64_t deadline_mono_us) override {
    co_return co_await completion<RequestResult<Bytes>>([&](auto done) {
      // Moved into a local, so that the request is freed while the call waits for its response.
      const Bytes body = std::move(request);
      calls_.call(to, {0, service, body}, deadline_mono_us, std::move(done));
    });
  }
  void serve(PeerService service, Handler handler) override { calls_.serve(service, std::move(handler)); }

 private:
  Status on_message(NodeId from, BytesView bytes);

  const ReplicaContext context_;
  Sequencer& sequencer_;
  Checkpointer& checkpointer_;
  const DiskLimit& disk_limit_;
  const std::unique_ptr<replica::SnapshotStorage> snapshot_storage_;
  CommandRouter router_;
  CommandIntake intake_;
  PeerCalls calls_;
  // The first commit index that a leader reported. This node is not ready until it has applied that far.
  mutable std::atomic<std::uint64_t> ready_at_{0};
};

}  // namespace queen::broker
