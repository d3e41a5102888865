// Where Kafka clients reach the members of a Raft group. The membership has no Kafka addresses, so each node
// asks the others. Bytes: docs/formats/raft.md.
#pragma once

#include <map>

#include "base/mutex.h"
#include "kafka/call.h"

namespace queen::replica {
struct Member;
}

namespace queen::kafka {

struct ClusterView {
  std::string id;
  std::vector<NodeAddress> nodes;  // the voters that respond and have the listener
  std::int32_t leader = -1;        // one of them, or -1
  std::int32_t leader_epoch = 0;
  std::vector<std::int32_t> replicas{}, in_sync{}, offline{};  // of the voters
};

// Thread-safe. Without an advertised host, a member has the host of its HTTP address, and a single node has
// the address that the client has connected to.
class NodeDirectory {
 public:
  explicit NodeDirectory(Context& context);
  ~NodeDirectory();

  // Waits up to half a second for other nodes. May end on any thread.
  Task<ClusterView> view(std::string local_address);

 private:
  struct Known {
    std::optional<NodeAddress> address;
    std::int64_t until_us = 0;
  };
  Task<std::optional<NodeAddress>> address_of(const replica::Member& member, bool is_self);

  Context& context_;
  const NodeAddress own_;  // the host may be empty
  Mutex mutex_;
  std::map<std::uint64_t, Known> known_ GUARDED_BY(mutex_);
};

}  // namespace queen::kafka
