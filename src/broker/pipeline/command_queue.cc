#include "broker/pipeline/command_queue.h"

#include <algorithm>

#include "broker/pipeline/growth.h"

namespace queen::broker {
namespace {

bool is_late(const Pending& pending, std::int64_t now_mono_us) {
  return pending.command.deadline_mono_us != 0 && pending.command.deadline_mono_us < now_mono_us;
}

}  // namespace

void reject(Pending pending, RequestError error) {
  if (pending.keep && error.code == ErrorCode::not_leader) *pending.keep = std::move(pending.command);
  pending.done(tl::unexpected(std::move(error)));
}

// Counts `pending`, which the caller adds to the result.
std::deque<Pending>& CommandQueue::queue_for(const Pending& pending) {
  Tenant& tenant = tenants_[pending.command.tenant];
  tenant.work = std::max(tenant.work, work_min_);
  ++size_;
  return tenant.queue;
}

void CommandQueue::push(Pending pending) {
  std::deque<Pending>& queue = queue_for(pending);
  queue.push_back(std::move(pending));
}

void CommandQueue::requeue(std::vector<Pending> commands) {
  for (; !commands.empty(); commands.pop_back())
    queue_for(commands.back()).push_front(std::move(commands.back()));
}

// Payloads and items that touch no row take time too.
void CommandQueue::charge(const machine::Command& command, std::uint64_t rows) {
  constexpr std::uint64_t kBytesPerRow = 64;
  tenants_[command.tenant].work += 1 + rows + machine::estimated_bytes(command) / kBytesPerRow;
}

CommandQueue::Batch CommandQueue::take_batch(std::size_t commands_max, std::uint64_t bytes_max,
                                             std::int64_t now_mono_us) {
  std::erase_if(tenants_, [](const auto& named) { return named.second.queue.empty(); });
  std::vector<Tenant*> order;
  for (auto& [name, tenant] : tenants_) order.push_back(&tenant);
  if (order.size() > 1) std::ranges::stable_sort(order, {}, &Tenant::work);
  if (!order.empty()) work_min_ = order.front()->work;
  Batch batch;
  std::uint64_t bytes = 0;
  for (Tenant* tenant : order) {
    for (auto& queue = tenant->queue; !queue.empty(); queue.pop_front(), --size_) {
      if (is_late(queue.front(), now_mono_us)) {
        batch.late.push_back(std::move(queue.front()));
        continue;
      }
      bytes += machine::estimated_bytes(queue.front().command);
      if (batch.commands.size() == commands_max || (!batch.commands.empty() && bytes > bytes_max))
        return batch;
      batch.commands.push_back(std::move(queue.front()));
    }
  }
  return batch;
}

template <class Predicate>
std::vector<Pending> CommandQueue::take_if(const Predicate& predicate) {
  std::vector<Pending> taken;
  for (auto& [name, tenant] : tenants_) {
    const auto from = std::stable_partition(tenant.queue.begin(), tenant.queue.end(), std::not_fn(predicate));
    std::move(from, tenant.queue.end(), std::back_inserter(taken));
    tenant.queue.erase(from, tenant.queue.end());
  }
  size_ -= taken.size();
  return taken;
}

std::vector<Pending> CommandQueue::take_late(std::int64_t now_mono_us) {
  return take_if([now_mono_us](const Pending& pending) { return is_late(pending, now_mono_us); });
}

std::vector<Pending> CommandQueue::take_growing() {
  return take_if([](const Pending& pending) { return grows(pending.command); });
}

std::vector<Pending> CommandQueue::take_all() {
  return take_if([](const Pending&) { return true; });
}

}  // namespace queen::broker
