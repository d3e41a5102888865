// The ephemeral (in-memory) queues of one broker: its engine, the declarations in its store and, in a
// cluster, the routing of each request to the node that holds its partition.
#pragma once

#include <atomic>
#include <memory>
#include <stop_token>

#include "base/async/task.h"
#include "base/request_error.h"
#include "base/response_budget.h"
#include "broker/sequencer/admission.h"
#include "ephemeral/cluster/calls.h"
#include "peer/node_id.h"
#include "store/schema/rows.h"

namespace queen::ephemeral {
class Router;
}

namespace queen::broker {

class Broker;

// Conversions between the declaration (the options) of an ephemeral queue and its row in the replicated
// state.
ephemeral::Declaration declaration_of(const store::EphemeralRow& row);
store::EphemeralRow row_of(const ephemeral::Declaration& declaration);

// Returns why a call on an ephemeral queue failed, if it did. Errors of capacity: queue_full,
// ephemeral_quota_exceeded, ephemeral_unavailable. Errors of routing to the partition's node: owner_moved,
// ephemeral_unavailable, ephemeral_forward_failed (the call may have taken effect).
std::optional<RequestError> error_of(const ephemeral::CallResult& result);

// Thread-safe; must outlive its tasks. In a cluster the tasks end on the executor `timers`, otherwise on any
// thread.
class EphemeralQueues {
 public:
  struct Options {
    ephemeral::Settings limits;
    NodeId node_id;
    // How long a node that does not respond keeps its partitions of ephemeral queues.
    std::int64_t member_ttl_ms = 0;
  };
  // `broker`, `timers` and `random` must outlive this object. In a cluster, the constructor starts to serve
  // the requests of other nodes.
  EphemeralQueues(Broker& broker, const Options& options, Executor& timers, Random& random,
                  std::shared_ptr<ResponseBudget> responses, const Logger& log);

  // The queues in this node's memory.
  ephemeral::Engine& engine() { return engine_; }

  // Pushes to an ephemeral queue, and returns the number of messages pushed. Errors: those of error_of();
  // no_leader if this node has left the cluster.
  Task<RequestResult<std::uint64_t>> push(ephemeral::PushCall call);

  struct Popped {
    std::vector<ephemeral::Message> messages{};
    // The memory reserved for a large batch of messages. Keep it until the response is rendered.
    std::shared_ptr<const void> reservation{};
  };
  // Pops from an ephemeral queue. `stop` ends a wait for messages. Errors: those of error_of();
  // memory_pressure if the memory budget for responses has no room for the messages, of which none is then
  // taken.
  Task<RequestResult<Popped>> pop(ephemeral::PopRequest request, ephemeral::TenantQuota max,
                                  std::stop_token stop);
  Task<ephemeral::CallResult> ack(ephemeral::AckCall call);
  // Returns a function that makes the messages of a pop available again without counting a delivery attempt.
  UniqueFunction<void()> releaser(const ephemeral::PopRequest& request,
                                  const std::vector<ephemeral::Message>& messages);

  // Makes a change to an ephemeral queue on every node that serves such queues. After an error, some nodes
  // may have made the change.
  Task<ephemeral::CallResult> change(ephemeral::QueueCall call);
  // Applies the committed options (the declaration) of an ephemeral queue on every node. A node that cannot
  // be reached reads them from its store when the queue is next used.
  Task<void> apply_declaration(ephemeral::QueueName name, store::EphemeralRow row);

  // queues() lists a tenant's ephemeral queues, and depth() reports the backlog of one. Both also read the
  // store, and so include declared queues that are not in memory yet.
  std::vector<ephemeral::QueueView> queues(const std::string& tenant);
  std::optional<ephemeral::DepthView> depth(const ephemeral::QueueName& name, std::string_view group);

  // The steps of a shutdown: hand this node's partitions to the others, then end all waits.
  Task<void> leave();
  void release_pops();

 private:
  std::optional<RequestError> check_member() const;
  void load(const ephemeral::QueueName& name, const store::EphemeralRow& row);
  Task<ephemeral::CallResult> pop_once(ephemeral::PopRequest request, ephemeral::TenantQuota max,
                                       std::stop_token stop);
  Task<std::shared_ptr<const void>> reserve(std::uint64_t bytes);

  Broker& broker_;
  Executor& timers_;
  const ephemeral::Settings limits_;
  const std::shared_ptr<ResponseBudget> responses_;
  ephemeral::Engine engine_;
  std::shared_ptr<ephemeral::Router> router_;  // null on a single node
  // Limits the memory of the large batches of popped messages that are being fetched and rendered.
  Admission large_batches_;
  std::atomic<bool> stopping_{false};
};

}  // namespace queen::broker
