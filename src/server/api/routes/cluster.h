// For the routes that report on every node of the cluster. Thread-safe.
#pragma once

#include <vector>

#include "api/context.h"
#include "broker/cluster_service.h"
#include "wire/binary.h"

namespace queen::api {

// Returns this node's view of the cluster. A node with the local replicator is the only voter of its own.
replica::ClusterStatus cluster_status(Context& context);
// The same, but a node that has not joined a cluster yet lists itself.
replica::ClusterStatus status_with_self(Context& context);

// Returns the body of GET /api/v1/raft/members. Ends like gather().
Task<std::string> members_json(Context& context);

struct PeerQuestion {
  broker::PeerService service;
  Bytes request;
  Bytes own_result;  // what this node would respond
};
using PeerResults = std::vector<RequestResult<Bytes>>;

// Asks the other members of `status` at once. Ends on any thread, within 1.5 s, with a result for each
// member, in their order.
Task<PeerResults> gather(Context& context, replica::ClusterStatus status, PeerQuestion question);

// Answers other nodes with the bytes of `read(admin, call)`, which runs on an admin thread.
template <class Call>
void serve_read(const SharedContext& context, broker::PeerService service, auto read) {
  if (context->broker.cluster() == nullptr) return;
  const auto handler = [read, weak = std::weak_ptr<Context>(context)](NodeId, BytesView request,
                                                                      UniqueFunction<void(Bytes)> respond) {
    const auto held = weak.lock();
    Call call;
    if (!held || !wire::read_binary(request, call)) return respond({});
    broker::AdminService& admin = held->broker.admin();
    admin.post([read, &admin, call, send = std::move(respond)]() mutable { send(read(admin, call)); });
  };
  context->broker.cluster()->serve(service, handler);
}

// A read of what each node knows by itself. `Call` and `Part` are encoded by wire/binary.h. Define it as a
// constant, and call serve() from Route::on_start().
template <class Call, class Part>
struct PeerRead {
  struct Gathered {
    std::vector<Part> results;  // of the nodes that responded
    bool complete = true;
  };

  broker::PeerService service;
  Part (*read)(broker::AdminService&, const Call&);  // runs on an admin thread

  void serve(const SharedContext& context) const {
    serve_read<Call>(context, service, [this](broker::AdminService& admin, const Call& call) {
      return wire::to_binary(read(admin, call));
    });
  }

  // Call it on an admin thread; it ends like gather().
  Task<Gathered> ask_all(Context& context, Call call) const {
    const PeerQuestion question{service, wire::to_binary(call),
                                wire::to_binary(read(context.broker.admin(), call))};
    const PeerResults responses = co_await gather(context, status_with_self(context), question);
    Gathered out;
    for (const auto& response : responses)
      if (Part part; response && wire::read_binary(*response, part)) out.results.push_back(std::move(part));
    out.complete = out.results.size() == responses.size();
    co_return out;
  }
};

}  // namespace queen::api
