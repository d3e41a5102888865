// The membership changes that were requested on this node. Each is sent to whichever node leads, again and
// again, until it has a response. That is safe because changes are idempotent.
#pragma once

#include <functional>
#include <list>
#include <optional>

#include "replica/raft/context.h"

namespace queen::replica {

class ChangeRequests {
 public:
  using Send = std::function<void(NodeId to, const ChangeRequest&)>;
  using Done = UniqueFunction<void(MemberChangeResult)>;
  ChangeRequests(const RaftContext& context, Send send) : context_(context), send_(std::move(send)) {}

  void add(MemberChange change, std::int64_t deadline_mono_us, Done done);
  void on_response(const ChangeResponse& response);
  // Call it every tick, after the status was published. `leader` is 0 if none is known.
  // `membership` is the index of the one that the status shows.
  void tick(NodeId leader, EntryIndex membership);
  // Completes every request, as its deadline would.
  void fail_all();

 private:
  struct Call {
    ChangeRequest request;
    std::int64_t deadline_us = 0;
    Done done;
    std::optional<std::int64_t> sent_us = std::nullopt;
    std::optional<ChangeResponse> response = std::nullopt;
  };
  bool complete(const Call& call, EntryIndex membership) const;
  static void finish(Call& call);

  const RaftContext& context_;
  const Send send_;
  std::list<Call> calls_;
};

}  // namespace queen::replica
