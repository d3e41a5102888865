#include "api/cluster/gather.h"

#include <mutex>

namespace queen::api {
namespace {

constexpr std::int64_t kPeerResponseUsMax = 1'500'000;

struct Gathering {
  UniqueFunction<void(PeerResults)> done;
  std::mutex mutex;  // guards the next two
  PeerResults results;
  std::size_t waiting = 0;

  void complete(std::size_t position, broker::RequestResult<Bytes> result) {
    {
      const std::lock_guard lock(mutex);
      results[position] = std::move(result);
      if (--waiting > 0) return;
    }
    done(std::move(results));
  }
};

}  // namespace

void gather(Context& context, const replica::ClusterStatus& status, PeerQuestion question,
            UniqueFunction<void(PeerResults)> done) {
  const std::vector<replica::Member>& members = status.membership.members;
  const auto gathering = std::make_shared<Gathering>();
  gathering->done = std::move(done);
  gathering->results.resize(members.size());
  gathering->waiting = members.size();
  const std::int64_t deadline_us = context.deadlines.now_us() + kPeerResponseUsMax;
  for (std::size_t i = 0; i < members.size(); ++i) {
    if (members[i].id == status.self) {
      gathering->complete(i, question.own_result);
      continue;
    }
    context.broker.cluster()->call(
        members[i].id, question.service, question.request, deadline_us,
        [gathering, i](broker::RequestResult<Bytes> result) { gathering->complete(i, std::move(result)); });
  }
}

}  // namespace queen::api
