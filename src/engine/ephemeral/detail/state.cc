#include "ephemeral/detail/state.h"

#include <algorithm>

namespace queen::ephemeral {
namespace detail {

void Ring::append(StoredMessage message) {
  bytes_ += static_cast<std::int64_t>(message.payload->size());
  messages_.push_back(std::move(message));
}

void Ring::end_lease(Cursor& cursor, std::uint64_t seq, InFlight& delivery) {
  if (delivery.lease_until == 0) return;
  leases_.erase({delivery.lease_until, this, &cursor, seq});
  delivery.lease_until = 0;
}

void Ring::take(Cursor& cursor, std::uint64_t count, std::int64_t lease_until,
                std::vector<Delivered>& delivered) {
  for (; count > 0 && available(cursor) > 0; --count) {
    std::uint64_t seq = cursor.next;
    if (cursor.to_redeliver.empty()) {
      ++cursor.next;
    } else {
      seq = *cursor.to_redeliver.begin();
      cursor.to_redeliver.erase(cursor.to_redeliver.begin());
    }
    InFlight& delivery = cursor.in_flight[seq];
    delivery.expired = false;
    delivered.push_back({seq, ++delivery.deliveries, at(seq).payload});
    if (lease_until == 0) {
      cursor.in_flight.erase(seq);
      continue;
    }
    delivery.lease_until = lease_until;
    leases_.emplace(lease_until, this, &cursor, seq);
  }
}

SettleResult Ring::settle(Cursor& cursor, std::uint64_t seq, Status status, std::uint32_t failures_max) {
  const auto found = cursor.in_flight.find(seq);
  if (found == cursor.in_flight.end()) return SettleResult::unknown;
  InFlight& delivery = found->second;
  if (delivery.lease_until == 0 && !delivery.expired) return SettleResult::unknown;
  end_lease(cursor, seq, delivery);
  // An expired lease has already been counted as a failure.
  if (status == Status::failed && !delivery.expired) ++delivery.failures;
  const bool exhausted = status == Status::failed && delivery.failures >= failures_max;
  if (status == Status::done || exhausted) {
    cursor.to_redeliver.erase(seq);
    cursor.in_flight.erase(found);
    return exhausted ? SettleResult::exhausted : SettleResult::acked;
  }
  delivery.expired = false;
  cursor.to_redeliver.insert(seq);
  return SettleResult::redelivered;
}

bool Ring::expire(Cursor& cursor, std::uint64_t seq, std::uint32_t failures_max) {
  const auto found = cursor.in_flight.find(seq);
  InFlight& delivery = found->second;
  end_lease(cursor, seq, delivery);
  if (++delivery.failures >= failures_max) {
    cursor.in_flight.erase(found);
    return false;
  }
  delivery.expired = true;
  cursor.to_redeliver.insert(seq);
  return true;
}

StoredMessage Ring::drop_front(bool skip) {
  const std::uint64_t seq = head_;
  for (auto& [group, cursor] : cursors_) {
    if (cursor.next == seq) {
      ++cursor.next;
      if (skip) ++cursor.skipped;
    }
    const auto found = cursor.in_flight.find(seq);
    if (found == cursor.in_flight.end()) continue;
    end_lease(cursor, seq, found->second);
    cursor.to_redeliver.erase(seq);
    cursor.in_flight.erase(found);
  }
  StoredMessage removed = std::move(messages_.front());
  messages_.pop_front();
  ++head_;
  bytes_ -= static_cast<std::int64_t>(removed.payload->size());
  return removed;
}

bool Ring::front_settled() const {
  if (cursors_.empty() || messages_.empty()) return false;
  return std::all_of(cursors_.begin(), cursors_.end(),
                     [this](const auto& one) { return one.second.settled_below() > head_; });
}

}  // namespace detail

using detail::Cursor;
using detail::Ring;
using detail::StoredMessage;

namespace {

// Estimated memory overhead per object, rounded up.
constexpr std::int64_t kMessageBytes = 160;
constexpr std::int64_t kQueueBytes = 1024;
constexpr std::int64_t kRingBytes = 1024;
constexpr std::int64_t kCursorBytes = 256;

std::int64_t cost_of(std::size_t payload_bytes) {
  return static_cast<std::int64_t>(payload_bytes) + kMessageBytes;
}
std::int64_t seconds(std::int64_t count) {
  return count * 1'000'000;
}

// Returns whether a new ring of that name would lack a cursor that matters. That of the shared group does not
// if it is the only one, as in a partition for one reply.
bool has_own_readers(const detail::Queue& queue, const Ring& ring) {
  // Each of queue.groups has a cursor in the ring, so any further one is of a group that has named it.
  const auto& cursors = ring.cursors();
  return cursors.size() > queue.groups.size() && (cursors.size() > 1 || !cursors.contains(kSharedGroup));
}

// Returns whether a pop whose group does not yet read every partition would add to the queue's kept_bytes.
// The shared group's cursor in a ring that is kept anyway is left out, because there is only one.
bool needs_kept_cursor(const detail::Queue& queue, const PopRequest& request) {
  const bool is_shared = request.group == kSharedGroup;
  if (!request.partition)
    return !is_shared && std::ranges::any_of(queue.rings, [&](const auto& entry) {
      return entry.second->kept_bytes > 0 && !entry.second->cursors().contains(request.group);
    });

  const auto at = queue.rings.find(*request.partition);
  if (at != queue.rings.end()) {
    const Ring& ring = *at->second;
    if (ring.cursors().contains(request.group) || (is_shared && ring.kept_bytes > 0)) return false;
  }
  return !is_shared || !queue.groups.empty();
}

}  // namespace

Engine::State::Queue* Engine::State::find(const QueueName& name) {
  const auto at = queues.find(key_of(name.tenant, name.queue));
  return at == queues.end() ? nullptr : at->second.get();
}

std::expected<Engine::State::Queue*, CapacityError> Engine::State::find_or_create(const QueueName& name,
                                                                                  const TenantQuota& max) {
  while (true) {
    if (Queue* known = find(name)) return known;
    if (memory_bytes >= settings.node_bytes_max) return std::unexpected(CapacityError::node_full);
    const auto tenant = tenants.find(name.tenant);
    if (tenant != tenants.end() && !tenant->second.may_add_queue(max))
      return std::unexpected(CapacityError::tenant_full);
    const std::uint64_t seen = declarations;
    mutex.unlock();
    const auto declared = lookup(name);
    mutex.lock();
    if (seen == declarations && find(name) == nullptr) return &create(name, declared);
  }
}

Engine::State::Queue& Engine::State::create(const QueueName& name,
                                            const std::optional<Declaration>& declared) {
  auto created = std::make_unique<Queue>();
  Queue& queue = *created;
  queue.name = name;
  queue.declared = declared.has_value();
  if (declared) ++declarations;
  queue.options = effective(declared, settings);
  queue.used_at = now();
  Tenant& tenant = tenants[name.tenant];
  if (tenant.queues++ == 0)
    tenant.memory_bytes = accounts ? accounts(name.tenant) : std::make_shared<std::atomic<std::int64_t>>(0);
  queue.tenant_memory_bytes = tenant.memory_bytes.get();
  std::string key = key_of(name.tenant, name.queue);
  account(queue, kQueueBytes + 2 * static_cast<std::int64_t>(key.size()));
  queues.emplace(std::move(key), std::move(created));
  reschedule(queue);
  return queue;
}

void Engine::State::erase(Queue& queue) {
  while (!queue.waiting.empty()) {
    complete(parked_pops.at(queue.waiting.begin()->second.front().ticket), {});
    prune(queue);
  }
  account_kept(queue, -queue.kept_bytes);
  const auto tenant = tenants.find(queue.name.tenant);
  tenant->second.bytes -= queue.bytes;
  *queue.tenant_memory_bytes -= queue.memory_bytes;
  if (--tenant->second.queues == 0) tenants.erase(tenant);
  memory_bytes -= queue.memory_bytes;
  if (queue.due_at) due.erase({*queue.due_at, &queue});
  queues.erase(key_of(queue.name.tenant, queue.name.queue));
}

void Engine::State::account(Queue& queue, std::int64_t bytes) {
  queue.memory_bytes += bytes;
  *queue.tenant_memory_bytes += bytes;
  memory_bytes += bytes;
}

void Engine::State::account_kept(Queue& queue, std::int64_t bytes) {
  queue.kept_bytes += bytes;
  tenants.at(queue.name.tenant).kept_bytes += bytes;
  kept_bytes += bytes;
}

void Engine::State::recount_kept(Queue& queue, Ring& ring) {
  const std::int64_t bytes = has_own_readers(queue, ring) ? ring.overhead_bytes : 0;
  account_kept(queue, bytes - ring.kept_bytes);
  ring.kept_bytes = bytes;
  if (bytes == 0 && queue.kept_rings.erase(&ring) > 0) queue.mark_empty(ring, now());
}

Ring& Engine::State::ring_of(Queue& queue, std::string_view partition) {
  const auto at = queue.rings.find(partition);
  if (at != queue.rings.end()) return *at->second;
  auto created = std::make_unique<Ring>(std::string(partition), random.next(), queue.leases);
  Ring& ring = *created;
  queue.rings.emplace(partition, std::move(created));
  ring.overhead_bytes = kRingBytes + 2 * std::ssize(partition);
  account(queue, ring.overhead_bytes);
  queue.mark_empty(ring, now());
  // Create cursors now, so that no group that reads every partition misses the first message.
  for (const std::string& group : queue.groups) cursor_of(queue, ring, group);

  // Nor does a group whose pop has waited for it since before an earlier ring was freed.
  const detail::LineKey first_line(partition, "");
  for (auto line = queue.waiting.lower_bound(first_line); line != queue.waiting.end(); ++line) {
    const auto& [awaited, group] = line->first;
    if (awaited != partition) break;
    cursor_of(queue, ring, group);
  }
  return ring;
}

// A ring with readers of its own lasts as long as its queue. Not even a cursor at the end of an empty ring
// can be forgotten: if a message came and another group consumed it, its reader would miss it. So these rings
// get half of the node's memory, and of the tenant's, which leaves the rest to messages. They count from
// their first such cursor, because a burst of them could fill the node before any had become idle.
std::optional<CapacityError> Engine::State::check_kept_share(const Queue& queue, const PopRequest& request,
                                                             const TenantQuota& max) const {
  std::optional<CapacityError> shortage;
  if (max.memory_bytes > 0 && tenants.at(queue.name.tenant).kept_bytes >= max.memory_bytes / 2)
    shortage = CapacityError::tenant_full;
  if (kept_bytes >= settings.node_bytes_max / 2) shortage = CapacityError::node_full;
  return shortage && needs_kept_cursor(queue, request) ? shortage : std::nullopt;
}

// Replies pile up in a queue whose readers are refused a cursor. They may not take the last quarter of
// memory.
std::optional<CapacityError> Engine::State::check_new_partition(const Queue& queue,
                                                                std::string_view partition,
                                                                const TenantQuota& max) const {
  if (!queue.has_refused_reader || queue.rings.contains(partition)) return std::nullopt;
  const auto is_short = [](std::int64_t kept, std::int64_t used, std::int64_t limit) {
    return limit > 0 && kept >= limit / 2 && used >= limit / 4 * 3;
  };
  if (is_short(kept_bytes, memory_bytes, settings.node_bytes_max)) return CapacityError::node_full;
  if (is_short(tenants.at(queue.name.tenant).kept_bytes, *queue.tenant_memory_bytes, max.memory_bytes))
    return CapacityError::tenant_full;
  return std::nullopt;
}

void Engine::State::erase_empty_ring(Queue& queue, Ring& ring) {
  account(queue, -ring.overhead_bytes);
  account_kept(queue, -ring.kept_bytes);
  queue.unmark_empty(ring);
  queue.rings.erase(queue.rings.find(ring.name()));
}

// A group needs a cursor in each partition that it reads, or acks by other groups could free unread messages.
// So a pop also creates the partition that it names.
std::optional<CapacityError> Engine::State::register_group(Queue& queue, const PopRequest& request,
                                                           const TenantQuota& max) {
  if (queue.groups.contains(request.group)) return std::nullopt;
  if (const auto refusal = check_kept_share(queue, request, max)) {
    queue.has_refused_reader = true;
    return refusal;
  }

  std::optional<CapacityError> shortage;
  if (tenants.at(queue.name.tenant).is_out_of_memory(max)) shortage = CapacityError::tenant_full;
  if (memory_bytes >= settings.node_bytes_max) shortage = CapacityError::node_full;
  // Full memory refuses neither the shared group nor the first reader of a partition, so that a full queue
  // can be drained. Each adds at most one cursor to a ring.
  const bool is_shared = request.group == kSharedGroup;

  if (!request.partition) {
    if (shortage && !is_shared) return shortage;
    register_everywhere(queue, request.group);
    return std::nullopt;
  }

  // Without a cursor, the groups that read all partitions would take the messages of a new one away.
  if (shortage && !queue.rings.contains(*request.partition))
    return is_shared && queue.groups.empty() ? std::nullopt : shortage;

  Ring& ring = ring_of(queue, *request.partition);
  const bool joins_others = !ring.cursors().empty() && ring.find(request.group) == nullptr;
  if (shortage && joins_others && !is_shared) return shortage;
  cursor_of(queue, ring, request.group);
  if (ring.empty()) {
    queue.unmark_empty(ring);
    queue.mark_empty(ring, now());
  }
  return std::nullopt;
}

void Engine::State::register_everywhere(Queue& queue, const std::string& group) {
  if (queue.groups.insert(group).second) account(queue, kCursorBytes + std::ssize(group));
  for (auto& [partition, ring] : queue.rings) {
    cursor_of(queue, *ring, group);
    recount_kept(queue, *ring);
  }
}

Cursor& Engine::State::cursor_of(Queue& queue, Ring& ring, std::string_view group) {
  if (Cursor* known = ring.find(group)) return *known;

  const std::int64_t bytes = kCursorBytes + std::ssize(group);
  account(queue, bytes);
  ring.overhead_bytes += bytes;
  Cursor& added = ring.add_cursor(group);
  recount_kept(queue, ring);
  return added;
}

void Engine::State::append(Queue& queue, Ring& ring, detail::Payload payload, std::int64_t now_us) {
  const auto bytes = static_cast<std::int64_t>(payload->size());
  if (ring.empty()) {
    queue.heads.emplace(now_us, order, &ring);
    queue.filled_rings.emplace(ring.name(), &ring);
    queue.unmark_empty(ring);
  }
  account(queue, cost_of(payload->size()));
  ring.append({std::move(payload), now_us, order++});
  queue.bytes += bytes;
  ++queue.length;
  tenants.at(queue.name.tenant).bytes += bytes;
}

void Engine::State::drop(Queue& queue, Ring& ring, bool skip) {
  queue.heads.erase({ring.front().at_us, ring.front().order, &ring});
  const StoredMessage removed = ring.drop_front(skip);
  const auto bytes = static_cast<std::int64_t>(removed.payload->size());
  account(queue, -cost_of(removed.payload->size()));
  queue.bytes -= bytes;
  --queue.length;
  tenants.at(queue.name.tenant).bytes -= bytes;
  if (!ring.empty()) {
    queue.heads.emplace(ring.front().at_us, ring.front().order, &ring);
    return;
  }
  queue.filled_rings.erase(ring.name());
  queue.mark_empty(ring, now());
}

void Engine::State::free_settled(Queue& queue, Ring& ring) {
  while (ring.front_settled()) drop(queue, ring, false);
}

void Engine::State::count_retry_drop(Queue& queue) {
  ++queue.drops.retry;
  ++drops.retry;
}

void Engine::State::expire_overdue(Queue& queue, std::int64_t now_us) {
  const std::int64_t ttl_us = seconds(queue.options.ttl_seconds);
  while (ttl_us > 0 && !queue.heads.empty()) {
    Ring& ring = queue.oldest_ring();
    if (ring.front().at_us + ttl_us > now_us) break;
    drop(queue, ring, false);
    free_settled(queue, ring);  // later messages may already be settled
    ++queue.drops.ttl;
    ++drops.ttl;
  }
  std::set<Ring*> changed;
  while (!queue.leases.empty()) {
    const auto [until, ring, cursor, seq] = *queue.leases.begin();
    if (until > now_us) break;
    if (!ring->expire(*cursor, seq, static_cast<std::uint32_t>(queue.options.retry_limit)))
      count_retry_drop(queue);
    changed.insert(ring);
  }
  for (Ring* ring : changed) {
    free_settled(queue, *ring);
    serve(queue, ring, now_us);
  }
}

bool Engine::State::is_idle(const Queue& queue, std::int64_t now_us) const {
  return !queue.declared && settings.idle_seconds > 0 && queue.length == 0 && queue.waiting.empty() &&
         queue.used_at + seconds(settings.idle_seconds) <= now_us;
}

// Frees partitions that have been empty and unread for idle_seconds. Only its cursor says that a group reads
// one partition, so such a partition is kept for a reader that is away, however short memory is.
void Engine::State::drop_idle_rings(Queue& queue, std::int64_t now_us) {
  while (settings.idle_seconds > 0 && !queue.empty_rings.empty()) {
    const auto [since, ring] = *queue.empty_rings.begin();
    if (since + seconds(settings.idle_seconds) > now_us) return;
    if (has_own_readers(queue, *ring)) {
      queue.unmark_empty(*ring);
      queue.kept_rings.insert(ring);
    } else {
      erase_empty_ring(queue, *ring);
    }
  }
}

void Engine::State::reschedule(Queue& queue) {
  std::optional<std::int64_t> at;
  const auto by = [&at](std::int64_t us) {
    if (!at || us < *at) at = us;
  };
  const std::int64_t idle_us = seconds(settings.idle_seconds);
  if (!queue.wakes.empty()) by(queue.wakes.begin()->first);
  if (queue.serve_at) by(*queue.serve_at);
  if (!queue.leases.empty()) by(std::get<0>(*queue.leases.begin()));
  if (queue.options.ttl_seconds > 0 && !queue.heads.empty())
    by(queue.oldest_ring().front().at_us + seconds(queue.options.ttl_seconds));
  if (idle_us > 0 && !queue.empty_rings.empty()) by(queue.empty_rings.begin()->first + idle_us);
  if (idle_us > 0 && !queue.declared && queue.length == 0 && queue.waiting.empty())
    by(queue.used_at + idle_us);
  if (at == queue.due_at) return;
  if (queue.due_at) due.erase({*queue.due_at, &queue});
  queue.due_at = at;
  if (!at) return;
  due.emplace(*at, &queue);
  arm();
}

// Sets a timer for the earliest deadline. Timers are never cancelled; a stale one just sets the next.
void Engine::State::arm() {
  if (due.empty()) return;
  const std::int64_t at = due.begin()->first;
  if (armed_at && *armed_at <= at) return;
  armed_at = at;
  executor.post_at(at, [weak = weak_from_this(), at] {
    const auto state = weak.lock();
    if (!state) return;
    State& self = *state;
    const detail::EngineLock guard(self);
    if (self.armed_at == at) self.armed_at.reset();
    self.run_due();
  });
}

void Engine::State::run_due() {
  const std::int64_t now_us = now();
  while (!due.empty() && due.begin()->first <= now_us) {
    Queue& queue = *due.begin()->second;
    expire_overdue(queue, now_us);
    wake(queue, now_us);
    drop_idle_rings(queue, now_us);
    if (is_idle(queue, now_us)) {
      erase(queue);
      continue;
    }
    reschedule(queue);
  }
  arm();
}

// Moves partitions out of and into the engine.

namespace {

PartitionData::Group group_data(const std::string& name, const detail::Cursor& cursor, std::uint64_t head) {
  PartitionData::Group out{name, cursor.next - head, {}, cursor.skipped};
  for (const auto& [seq, delivery] : cursor.in_flight)
    out.unsettled.push_back({seq - head, delivery.deliveries, delivery.failures});
  return out;
}

PartitionData take_ring(Engine::State& state, detail::Queue& queue, Ring& ring) REQUIRES(state.mutex) {
  PartitionData out{queue.name, ring.name(), {}, {}};
  for (const auto& [group, cursor] : ring.cursors()) {
    out.groups.push_back(group_data(group, cursor, ring.head()));
    out.groups.back().everywhere = queue.groups.contains(group);
  }

  const std::int64_t now_us = state.now();
  while (!ring.empty()) {
    out.messages.push_back({ring.front().payload, now_us - ring.front().at_us});
    state.drop(queue, ring, false);
  }
  state.erase_empty_ring(queue, ring);
  return out;
}

// The ring is new, so positions are sequence numbers.
Ring& install_ring(Engine::State& state, detail::Queue& queue, const PartitionData& data)
    REQUIRES(state.mutex) {
  Ring& ring = state.ring_of(queue, data.partition);
  const std::int64_t now_us = state.now();
  for (const auto& message : data.messages)
    state.append(queue, ring, message.payload, now_us - message.age_us);
  for (const PartitionData::Group& group : data.groups) {
    detail::Cursor& cursor = state.cursor_of(queue, ring, group.name);
    cursor = {group.next, {}, {}, group.skipped};
    for (const auto& one : group.unsettled) {
      cursor.in_flight[one.position] = {one.deliveries, one.failures, 0, false};
      cursor.to_redeliver.insert(one.position);
    }
  }
  return ring;
}

}  // namespace

std::vector<PartitionData> Engine::extract(const PartitionFilter& selected, std::int64_t bytes) {
  std::vector<PartitionData> out;
  const detail::EngineLock guard(*state_);
  const std::int64_t stop_at_bytes = state_->memory_bytes - bytes;
  for (auto& [key, queue] : state_->queues) {
    for (auto at = queue->rings.begin(); at != queue->rings.end() && state_->memory_bytes > stop_at_bytes;) {
      Ring& ring = *(at++)->second;
      if (selected(queue->name, ring.name())) out.push_back(take_ring(*state_, *queue, ring));
    }
    state_->reschedule(*queue);
    if (state_->memory_bytes <= stop_at_bytes) break;
  }
  return out;
}

void Engine::adopt(PartitionData data) {
  State& state = *state_;
  const detail::EngineLock guard(state);
  const auto found = state.find_or_create(data.name, {});
  if (!found || state.memory_bytes >= state.settings.node_bytes_max) {
    if (found) (*found)->drops.bounds += data.messages.size();
    state.drops.bounds += data.messages.size();
    return;
  }
  State::Queue& queue = **found;
  if (const auto at = queue.rings.find(data.partition); at != queue.rings.end())
    concatenate(data, take_ring(state, queue, *at->second));
  Ring& ring = install_ring(state, queue, data);
  for (const PartitionData::Group& group : data.groups)
    if (group.everywhere && !queue.groups.contains(group.name)) state.register_everywhere(queue, group.name);

  queue.used_at = state.now();
  state.expire_overdue(queue, queue.used_at);
  state.serve(queue, &ring, queue.used_at);
  state.reschedule(queue);
}

}  // namespace queen::ephemeral
