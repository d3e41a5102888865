#include "broker/sequencer/command_queue.h"

#include <algorithm>

#include "base/reuse.h"
#include "base/small_vector.h"

namespace queen::broker {
namespace {

// Up to this number of tenants, idle tenants keep their buffers for reuse.
constexpr std::size_t kTenantsKeptMax = 16;

bool is_late(const Pending& pending, std::int64_t now_mono_us) {
  return pending.command.deadline_mono_us != 0 && pending.command.deadline_mono_us < now_mono_us;
}

}  // namespace

void reject(Pending pending, RequestError error) {
  if (pending.keep && error.code == ErrorCode::not_leader) *pending.keep = std::move(pending.command);
  pending.done(std::move(error));
}

// Counts `pending` in the queue's size and bytes, and returns its tenant's ring buffer, which has room for
// it. The caller must insert it there.
CommandQueue::Ring& CommandQueue::queue_for(Pending& pending) {
  Tenant& tenant = tenants_[pending.command.tenant];
  tenant.work = std::max(tenant.work, work_min_);
  pending.bytes = machine::estimated_bytes(pending.command);
  bytes_ += pending.bytes;
  ++size_;
  if (tenant.queue.full()) tenant.queue.set_capacity(2 * tenant.queue.size() + 1);
  return tenant.queue;
}

void CommandQueue::move_front(Ring& from, std::vector<Pending>& to) {
  bytes_ -= from.front().bytes;
  --size_;
  to.push_back(std::move(from.front()));
  from.pop_front();
  if (from.empty()) clear_for_reuse(from);
}

void CommandQueue::push(Pending&& pending) {
  Ring& queue = queue_for(pending);
  queue.push_back(std::move(pending));
}

void CommandQueue::requeue(std::span<Pending> commands) {
  for (auto pending = commands.rbegin(); pending != commands.rend(); ++pending)
    queue_for(*pending).push_front(std::move(*pending));
}

// For fair queuing, a tenant is charged for the size of a command as well as for the rows that it touched,
// because payloads and items that touch no row also take time to plan.
void CommandQueue::charge(const Pending& pending, std::uint64_t rows) {
  constexpr std::uint64_t kBytesPerRow = 64;
  tenants_[pending.command.tenant].work += 1 + rows + pending.bytes / kBytesPerRow;
}

void CommandQueue::forget_idle_tenants() {
  if (tenants_.size() > kTenantsKeptMax)
    std::erase_if(tenants_, [](const auto& named) { return named.second.queue.empty(); });
  for (auto& [name, tenant] : tenants_)
    if (tenant.queue.empty()) tenant.work = 0;
}

std::vector<Pending> CommandQueue::take_batch(std::vector<Pending>& batch, std::size_t commands_max,
                                              std::uint64_t bytes_max, std::int64_t now_mono_us) {
  forget_idle_tenants();

  SmallVector<Tenants::value_type*, kTenantsKeptMax> order;
  for (auto& named : tenants_)
    if (!named.second.queue.empty()) order.push_back(&named);
  std::ranges::sort(order, {}, [](const auto* named) { return std::tie(named->second.work, named->first); });
  if (!order.empty()) work_min_ = order.front()->second.work;

  std::vector<Pending> late;
  std::uint64_t batch_bytes = 0;
  for (auto* named : order) {
    for (Ring& queue = named->second.queue; !queue.empty();) {
      if (is_late(queue.front(), now_mono_us)) {
        move_front(queue, late);
        continue;
      }
      batch_bytes += queue.front().bytes;
      if (batch.size() == commands_max || (!batch.empty() && batch_bytes > bytes_max)) return late;
      move_front(queue, batch);
    }
  }
  return late;
}

template <class Predicate>
std::vector<Pending> CommandQueue::take_if(const Predicate& predicate) {
  std::vector<Pending> taken;
  for (auto& [name, tenant] : tenants_) {
    Ring& queue = tenant.queue;
    const auto kept = std::stable_partition(queue.begin(), queue.end(), predicate);
    for (auto count = kept - queue.begin(); count > 0; --count) move_front(queue, taken);
  }
  return taken;
}

std::vector<Pending> CommandQueue::take_late(std::int64_t now_mono_us) {
  return take_if([now_mono_us](const Pending& pending) { return is_late(pending, now_mono_us); });
}

std::vector<Pending> CommandQueue::take_growing() {
  return take_if([](const Pending& pending) { return pending.command.grows(); });
}

std::vector<Pending> CommandQueue::take_all() {
  return take_if([](const Pending&) { return true; });
}

}  // namespace queen::broker
