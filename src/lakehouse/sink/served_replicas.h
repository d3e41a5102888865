// Connects the sinks and the lake reader, which last as long as the node, to the replicas that it serves.
#pragma once

#include "broker/replicas.h"
#include "sink/broker_adapter.h"
#include "sink/history_reader.h"

namespace queen::sink {

// Thread-safe. Stop both executors before destroying it, or a broker that has not been released.
class ServedReplicas {
 public:
  // The references outlive it.
  struct Parts {
    const broker::TenantGroups& tenants;
    Executor& sink_executor;
    Executor& reader_executor;
    Random& random;
    FetchThreads fetch_threads;
  };
  explicit ServedReplicas(Parts parts) : parts_(std::move(parts)) {}

  // For SinkParts and make_lake_reader(). A port, its fetches and an account keep the replica open.
  Duty duty(const std::string& tenant) const;
  std::unique_ptr<BrokerPort> port(const std::string& tenant) const;
  ReadAccount account(const std::string& tenant) const;

  // Runs the sinks of the group's tenants whenever this node votes in it. The release lasts until they have
  // given up their leases. Without a leader, they stop trying some time after QUEEN_S3_SHUTDOWN_GRACE_MS.
  std::unique_ptr<broker::Attachment> attach(std::size_t group, broker::Broker& broker, SinkManager& sinks,
                                             query::LakeReader& reader);

 private:
  struct Served;
  void watch(const std::weak_ptr<Served>& weak);

  const Parts parts_;
  broker::ByGroup<Served> served_{parts_.tenants};
};

}  // namespace queen::sink
