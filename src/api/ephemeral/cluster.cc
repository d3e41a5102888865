// Connects the router of ephemeral queues to the broker's cluster.
#include "api/ephemeral/ephemeral.h"
#include "broker/cluster_service.h"
#include "ephemeral/cluster/router.h"

namespace queen::api {
namespace {

using ephemeral::Delivery;

class BrokerPeers final : public ephemeral::Peers {
 public:
  explicit BrokerPeers(broker::Broker& broker) : broker_(broker) {}

  std::vector<NodeId> members() override {
    const replica::ClusterStatus status = broker_.cluster()->replication().status();
    std::vector<NodeId> out;
    for (const replica::Member& member : status.membership.members)
      if (member.id != status.self || status.problem == replica::Problem::none) out.push_back(member.id);
    return out;
  }

  void call(NodeId to, BytesView request, std::int64_t deadline_mono_us, Done done) override {
    broker_.cluster()->call(to, broker::PeerService::ephemeral, request, deadline_mono_us,
                            [done = std::move(done)](broker::RequestResult<Bytes> result) mutable {
                              if (result) return done(*std::move(result));
                              const bool undelivered = result.error().code == "retry";
                              done(tl::unexpected(undelivered ? Delivery::undelivered : Delivery::timeout));
                            });
  }

  void barrier(UniqueFunction<void(bool)> done) override {
    broker_.queries().barrier([done = std::move(done)](const broker::RequestResult<void>& result) mutable {
      done(result.has_value());
    });
  }

 private:
  broker::Broker& broker_;
};

}  // namespace

void start_ephemeral_router(Context& context) {
  broker::ClusterService* cluster = context.broker.cluster();
  if (cluster == nullptr) return;
  const ephemeral::ClusterOptions options{
      context.settings.node_id, context.settings.ephemeral_member_ttl_ms * 1000, context.random.next()};
  context.ephemeral_router = std::make_shared<ephemeral::Router>(
      options, context.ephemeral, std::make_unique<BrokerPeers>(context.broker), context.timers);
  context.ephemeral_router->start();
  cluster->serve(broker::PeerService::ephemeral,
                 [weak = std::weak_ptr(context.ephemeral_router)](NodeId from, BytesView request,
                                                                  UniqueFunction<void(Bytes)> respond) {
                   if (const auto router = weak.lock())
                     return router->on_call(from, request, std::move(respond));
                   respond(Bytes());
                 });
}

std::optional<http::Response> ephemeral_failure(const ephemeral::CallResult& result) {
  switch (result.delivery) {
    case Delivery::done:
      break;
    case Delivery::moved:
      return ephemeral_error(503, "owner_moved", "the partition is moving to another node; retry", 1);
    case Delivery::undelivered:
      return ephemeral_error(503, "ephemeral_forward_failed",
                             "a node that holds the queue is unreachable; retry", 1);
    case Delivery::timeout:
      return ephemeral_error(503, "ephemeral_forward_failed",
                             "a node that holds the queue did not respond; the request may have taken effect",
                             1);
    case Delivery::no_owner:
      return ephemeral_error(503, "ephemeral_unavailable", "no member of the cluster is serving; retry", 1);
  }
  if (result.error) return ephemeral_capacity_error(*result.error);
  return std::nullopt;
}

}  // namespace queen::api
