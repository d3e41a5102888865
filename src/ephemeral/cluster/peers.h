// What ephemeral queues need from the cluster.
#pragma once

#include <cstdint>
#include <vector>

#include "base/bytes.h"
#include "base/unique_function.h"
#include "ephemeral/cluster/calls.h"
#include "peer/node_id.h"

namespace queen::ephemeral {

// No call blocks. Callbacks run once, on any thread.
class Peers {
 public:
  using Done = UniqueFunction<void(tl::expected<Bytes, Delivery>)>;
  virtual ~Peers() = default;
  // Includes this node if it is a member.
  virtual std::vector<NodeId> members() = 0;
  // Has Router::on_call() of another node handle `request`, at most once. Errors: undelivered, timeout.
  virtual void call(NodeId to, BytesView request, std::int64_t deadline_mono_us, Done done) = 0;
  // Calls `done(true)` once this node has applied every declaration that was acknowledged before this call.
  virtual void barrier(UniqueFunction<void(bool)> done) = 0;
};

}  // namespace queen::ephemeral
