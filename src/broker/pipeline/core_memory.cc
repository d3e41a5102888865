// The methods of Core that keep checkpoints and new rows within the memory limit.
#include <utility>

#include "broker/pipeline/core.h"
#include "broker/quota/tenant_memory.h"

namespace queen::broker {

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

machine::StepLimits Core::step_limits() const {
  return {.result_bytes_max = settings_.responses->large_bytes_left(),
          .work_max = settings_.batch_work_max,
          .groups_max = settings_.groups_per_queue_max,
          .free_bytes = memory_.free_bytes(),
          .tenant_bytes_max = [bytes = settings_.memory.tenant_bytes_max](std::string_view tenant) {
            return tenant_memory_limit(tenant, bytes);
          }};
}

}  // namespace queen::broker
