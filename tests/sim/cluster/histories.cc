#include "sim/cluster/histories.h"

#include "sim/runtime/lmdb_directory.h"

namespace queen::sim {

SimHistories::SimHistories(Parts& parts)
    : scheduler_(parts.scheduler),
      random_(parts.scheduler.rng().next()),
      transport_(parts.peers, parts.settings.self, std::move(parts.muted), kNodePort),
      lane_(parts.scheduler, parts.clock, kThread) {}

Result<std::unique_ptr<SimHistories>> SimHistories::open(Parts parts) {
  std::unique_ptr<SimHistories> out(new SimHistories(parts));
  const Logger log(parts.log, "histories");

  auto store =
      replica::HistoryStore::open(parts.disk, kDataDirectory, parts.settings.groups, out->random_, log);
  if (!store) return std::move(store).error();
  out->store_ = std::move(*store);

  // The election timeouts are short here, and a survey should cost no more than two of them.
  out->service_ = replica::HistoryService::make({.settings = parts.settings,
                                                 .store = *out->store_,
                                                 .transport = &out->transport_,
                                                 .executor = out->lane_,
                                                 .random = out->random_,
                                                 .log = log,
                                                 .response_us_min = 0});
  return out;
}

void SimHistories::freeze(std::int64_t us) {
  transport_.freeze(us);
  lane_.shared_lane()->frozen_until = scheduler_.now_us() + us;
}

void SimHistories::stop() {
  transport_.stop();
  lane_.stop();
}

}  // namespace queen::sim
