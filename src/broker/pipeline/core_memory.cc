// The methods of Core that keep checkpoints and new consumer groups within the memory limit.
#include <utility>

#include "broker/pipeline/core.h"
#include "broker/pipeline/growth.h"
#include "store/schema/keys.h"

namespace queen::broker {
namespace {

// Registering a group takes this much per partition until the next checkpoint has ended. Measured: 280.
constexpr std::uint64_t kRegistrationBytesPerPartition = 300;
// Smaller groups are always registered, so that a queue can get its first consumer under memory pressure.
constexpr std::uint64_t kSmallRegistrationBytes = 1 << 20;

std::uint64_t count_partitions(const store::Store& store, std::string_view tenant, std::string_view queue) {
  const auto store_lock = store.read_lock();
  std::uint64_t count = 0;
  store.scan(store::Keyspace::queue_partitions, store::queue_partitions_prefix(tenant, queue), {},
             [&count](BytesView, BytesView) {
               ++count;
               return true;
             });
  return count;
}

}  // namespace

// Changes that are still over the budget could not be given to a checkpoint, because the previous one is
// running. This is a write stall, as in LevelDB.
void Core::checkpoint_if_due() {
  if (!stopped_cause().empty()) return;
  if (checkpointer_.bytes_since() >= settings_.durable_every_bytes || checkpointer_.over_budget())
    checkpointer_.begin();
  const bool stalled = checkpointer_.running() && checkpointer_.over_budget();
  const std::lock_guard lock(mutex_);
  if (!stalled) stalled_since_us_.reset();
  if (stalled && !stalled_since_us_) stalled_since_us_ = threads_.apply->clock().mono_us();
  wake_planner();
}

void Core::tick_checkpoint() {
  // Never checkpoint after a failure: an entry may be partly applied, or a sync may have failed.
  if (!stopped_cause().empty()) return;
  const bool long_stall = stall_us() >= kLongStallUs;
  if (std::exchange(long_stall_logged_, long_stall) != long_stall)
    log_.warn("write_stall", {{"stalled", long_stall}});
  checkpointer_.begin_periodic(settings_.durable_every_us);
  threads_.apply->post_after(settings_.durable_every_us, [this] { tick_checkpoint(); });
}

std::int64_t Core::stall_us() const {
  const std::lock_guard lock(mutex_);
  return stalled_since_us_ ? threads_.apply->clock().mono_us() - *stalled_since_us_ : 0;
}

// A leader stalls by planning nothing. A follower can only stop applying, and Raft then stops reading entries
// for it.
bool Core::apply_is_stalled() const {
  const std::lock_guard lock(mutex_);
  return stalled_since_us_ && !epoch_;
}

// The workers of a new group often start together, so each group is counted once while it is in flight.
Status Core::reserve_for_new_groups(const machine::Command& command) {
  for (const auto& [queue, group] : groups_to_register(store_, command)) {
    Bytes key = store::group_key(command.tenant, queue, group);
    if (registering_.contains(key)) continue;
    const std::uint64_t bytes =
        count_partitions(store_, command.tenant, queue) * kRegistrationBytesPerPartition;
    if (bytes > kSmallRegistrationBytes)
      if (Status reserved = memory_.reserve(bytes); !reserved) return reserved;
    registering_.emplace(std::move(key), replicator_->next_index());
  }
  return {};
}

void Core::reject_large_registrations(std::vector<Pending>& batch) {
  std::erase_if(registering_, [this](const auto& group) { return group.second <= applied(); });
  for (auto pending = batch.begin(); pending != batch.end();) {
    const Status reserved = reserve_for_new_groups(pending->command);
    if (reserved) {
      ++pending;
      continue;
    }
    reject(std::move(*pending), {"memory_pressure", "a new consumer group " + reserved.error().what});
    pending = batch.erase(pending);
  }
}

}  // namespace queen::broker
