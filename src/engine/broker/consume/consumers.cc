#include "broker/consume/consumers.h"

#include <algorithm>
#include <set>
#include <tuple>

#include "base/text.h"
#include "machine/model/lease_expiry.h"
#include "query/state/partition_stats.h"

namespace queen::broker {
namespace {
constexpr std::size_t kLeaseCapacityMin = 16;
}  // namespace

void ConsumerList::merge(ConsumerList other) {
  complete = complete && other.complete;
  std::ranges::move(other.holders, std::back_inserter(holders));
  std::ranges::move(consumers, std::back_inserter(other.consumers));
  consumers.clear();

  const auto key = [](const ActiveConsumer& one) { return std::tie(one.queue, one.group, one.id); };
  std::ranges::sort(other.consumers, {}, key);
  for (ActiveConsumer& one : other.consumers) {
    if (consumers.empty() || key(consumers.back()) != key(one)) {
      consumers.push_back(std::move(one));
      continue;
    }
    ActiveConsumer& sum = consumers.back();
    sum.idle_us = std::min(sum.idle_us, one.idle_us);
    sum.waiting_pops += one.waiting_pops;
    sum.leased_partitions += one.leased_partitions;
    sum.delivered += one.delivered;
  }
}

Consumers::Pop::Pop(Consumers& consumers, const machine::Command& command, ConsumerView who)
    : consumers_(consumers), command_(command), who_(std::move(who)) {
  const auto& pop = std::get<machine::PopCommand>(command.body);
  lease_ = {pop.lease_id};
  if (!pop.labels) entry_ = consumers.enter(command.tenant, pop.queue, pop.group, who_);
}

void Consumers::Pop::end(std::span<const PopPart> delivered) {
  std::uint64_t messages = 0;
  for (const PopPart& part : delivered) {
    messages += part.messages.size();
    if (part.claim.queue.empty()) continue;
    const std::string& group = std::get<machine::PopCommand>(command_.body).group;
    consumers_.leave(consumers_.enter(command_.tenant, part.claim.queue.view(), group, who_), lease_,
                     part.messages.size());
  }
  consumers_.leave(entry_, lease_, messages);
}

Consumers::Entry* Consumers::enter(std::string_view tenant, std::string_view queue, std::string_view group,
                                   const ConsumerView& who) {
  constexpr std::size_t kSubjectBytesMax = 255;
  std::uint64_t hash = 0;
  for (const std::string_view name : {queue, group, std::string_view(who.name), who.address, who.subject})
    hash = 31 * hash + (name.empty() ? 0 : table_hash(name));

  const MutexLock lock(mutex_);
  auto known = tenants_.find(tenant);
  if (known == tenants_.end()) known = tenants_.emplace(tenant, Tenant{memory_.account(tenant)}).first;
  Tenant& owner = known->second;
  if (const auto found = owner.entries.find(hash); found != owner.entries.end()) {
    ++found->second.consumer.waiting_pops;
    return &found->second;
  }

  if (owner.entries.size() < kPerTenantMax) {
    const ConsumerId id{who.name, std::string(who.address),
                        to_valid_utf8(who.subject.substr(0, kSubjectBytesMax))};
    Entry entry{{{.queue = std::string(queue), .group = std::string(group), .id = id, .waiting_pops = 1}},
                HeldCharge(*owner.account)};
    if (entry.charge_for(kLeaseCapacityMin))
      return &owner.entries.emplace(hash, std::move(entry)).first->second;
  }
  owner.incomplete_until_us = clock_.mono_us() + kActiveUs;
  return nullptr;
}

bool Consumers::Entry::charge_for(std::size_t lease_count) {
  constexpr std::size_t kOverheadBytes = 128;  // the hash table's and the allocator's bytes for one entry
  const std::size_t names = consumer.queue.size() + consumer.group.size() + consumer.id.name.size() +
                            consumer.id.address.size() + consumer.id.subject.size();
  return !charge.set(sizeof *this + kOverheadBytes + names + lease_count * sizeof(store::LeaseId),
                     HeldNeed::optional);
}

void Consumers::leave(Entry* entry, const store::LeaseId& lease, std::uint64_t messages) {
  if (entry == nullptr) return;
  const std::int64_t now_us = clock_.mono_us();
  const MutexLock lock(mutex_);
  --entry->consumer.waiting_pops;
  entry->consumer.delivered += messages;
  entry->last_pop_mono_us = now_us;

  if (messages == 0 || (!entry->leases.empty() && entry->leases.back() == lease)) return;
  if (entry->leases.size() == entry->leases.capacity()) drop_ended_leases(*entry);
  entry->leases.push_back(lease);
}

// Removes from a consumer's record the leases that are no longer in the store. This cannot be done at the
// ack, which may go to another node. Half of the vector is left free, so the cost averages two store lookups
// per pop. An expired lease stays until its partition is leased again, and so shows which consumer let it
// expire.
void Consumers::drop_ended_leases(Entry& entry) const {
  auto& leases = entry.leases;
  {
    const auto view = store_.read();
    std::erase_if(leases, [&](const store::LeaseId& lease) { return !view->next_claim(lease, Pid{}); });
  }
  leases.resize(std::min(leases.size(), kLeasesMax));

  const std::size_t capacity = std::max(2 * leases.size(), kLeaseCapacityMin);
  if (leases.capacity() > 16 * capacity) leases.shrink_to_fit();
  if (entry.charge_for(std::max(capacity, leases.capacity())))
    leases.reserve(capacity);
  else
    leases.resize(std::min(leases.size(), leases.capacity() / 2));
}

Task<void> Consumers::run(Job& job) {
  while (true) {
    co_await job.rest(kActiveUs / 4);
    drop_idle_consumers();
  }
}

void Consumers::purge(std::string_view tenant) {
  const MutexLock lock(mutex_);
  if (const auto known = tenants_.find(tenant); known != tenants_.end())
    std::erase_if(known->second.entries,
                  [](const auto& one) { return one.second.consumer.waiting_pops == 0; });
}

void Consumers::drop_idle_consumers() {
  const std::int64_t now_us = clock_.mono_us();
  const auto is_held = [this](const store::LeaseId& lease) {
    const auto view = store_.read();
    return view->next_claim(lease, Pid{}).has_value();
  };

  const MutexLock lock(mutex_);
  for (auto& [name, tenant] : tenants_)
    std::erase_if(tenant.entries, [&](const auto& one) {
      const Entry& entry = one.second;
      return entry.consumer.waiting_pops == 0 && now_us - entry.last_pop_mono_us > kActiveUs &&
             std::ranges::none_of(entry.leases, is_held);
    });
  std::erase_if(tenants_, [&](const auto& one) {
    return one.second.entries.empty() && now_us >= one.second.incomplete_until_us;
  });
}

std::uint64_t Consumers::leased_partitions(std::string_view queue, const store::LeaseId& lease) const {
  const auto view = store_.read();
  std::uint64_t count = 0;
  for (Pid from; const auto claim = view->next_claim(lease, from); from = Pid{claim->pid.value + 1}) {
    const store::Queue* found = query::queue_of_partition(view, claim->pid);
    if (found == nullptr || found->name != queue) continue;
    if (machine::detail::lease_live(*view->cursor(claim->pid, claim->group),
                                    query::log_time_us(view, clock_)))
      ++count;
  }
  return count;
}

ConsumerList Consumers::list(const ConsumerQuery& query) {
  std::vector<Record> selected;
  MutexLock lock(mutex_);
  const auto known = tenants_.find(query.tenant);
  if (known == tenants_.end()) return {};

  ConsumerList out{clock_.mono_us() >= known->second.incomplete_until_us};
  for (const auto& [hash, entry] : known->second.entries)
    if ((!query.queue || query.queue == entry.consumer.queue) &&
        (!query.group || query.group == entry.consumer.group))
      selected.push_back(entry);
  lock.unlock();

  const std::set<store::LeaseId> wanted(query.leases.begin(), query.leases.end());
  for (auto& [consumer, last_pop_mono_us, leases] : selected) {
    for (const store::LeaseId& lease : std::set(leases.begin(), leases.end())) {
      consumer.leased_partitions += leased_partitions(consumer.queue, lease);
      if (wanted.contains(lease)) out.holders.push_back({lease, consumer.id});
    }

    consumer.idle_us = consumer.waiting_pops > 0 ? 0 : clock_.mono_us() - last_pop_mono_us;
    if (consumer.idle_us > kActiveUs && consumer.leased_partitions == 0) continue;
    const auto view = store_.read();
    if (view->find_queue(query.tenant, consumer.queue) != nullptr)
      out.consumers.push_back(std::move(consumer));
  }
  return out;
}

}  // namespace queen::broker
