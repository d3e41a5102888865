#include "broker/quota/held_memory.h"

#include <fmt/format.h>

#include <algorithm>

#include "broker/quota/tenant_memory.h"

namespace queen::broker {

HeldCharge::~HeldCharge() {
  if (bytes_ > 0) account_.memory.release(account_, bytes_);
}

std::optional<HeldLimit> HeldCharge::set(std::size_t bytes, HeldNeed need) {
  const std::int64_t growth = static_cast<std::int64_t>(bytes) - bytes_;
  if (growth <= 0)
    account_.memory.release(account_, -growth);
  else if (const auto limit = account_.memory.add(account_, growth, need))
    return limit;
  bytes_ += growth;
  return std::nullopt;
}

// Charges `bytes` of consumer state to a tenant, or returns the limit that refuses them. State that is
// required for consuming may take the tenant to 1.5 times its memory limit, so that a tenant at its limit can
// still drain its queues.
std::optional<HeldLimit> HeldMemory::add(HeldAccount& account, std::int64_t bytes, HeldNeed need) {
  const std::int64_t weight = need == HeldNeed::optional ? 2 : 1;
  if (weight * (account.consumer_bytes + bytes) > kSmallBytes) {
    if (limits_.pressure && limits_.pressure()) return HeldLimit::pressure;
    const std::int64_t limit = tenant_memory_limit(account.tenant, limits_.tenant_bytes_max);
    if (limit > 0 && without_cache(account) + bytes > limit + (need == HeldNeed::required ? limit / 2 : 0))
      return HeldLimit::account;
  }

  const MutexLock lock(mutex_);
  const std::int64_t free = consumer_bytes_max() - consumer_bytes_ - bytes;
  if (weight * (account.consumer_bytes + bytes) > std::max(free - consumer_bytes_max() / 4, free / 32))
    return HeldLimit::share;

  account.consumer_bytes += bytes;
  consumer_bytes_ += bytes;
  return std::nullopt;
}

void HeldMemory::release(HeldAccount& account, std::int64_t bytes) {
  account.consumer_bytes -= bytes;
  consumer_bytes_ -= bytes;
}

HeldAccount* HeldMemory::find(std::string_view tenant) const {
  const auto found = accounts_.find(tenant);
  return found != accounts_.end() ? found->second.get() : nullptr;
}

std::shared_ptr<HeldAccount> HeldMemory::account(std::string_view tenant) {
  const MutexLock lock(mutex_);
  if (const auto found = accounts_.find(tenant); found != accounts_.end()) return found->second;
  if (accounts_.size() >= prune_at_) {
    std::erase_if(accounts_, [](const auto& one) { return one.second.use_count() == 1; });
    prune_at_ = 2 * accounts_.size();
  }
  const std::shared_ptr<HeldAccount> added(new HeldAccount{*this, std::string(tenant)});
  return accounts_.emplace(tenant, added).first->second;
}

void HeldMemory::purge(std::string_view tenant) {
  const MutexLock lock(mutex_);
  if (HeldAccount* found = find(tenant)) ++found->purges;
}

std::int64_t HeldMemory::bytes_of(std::string_view tenant) const {
  const MutexLock lock(mutex_);
  const HeldAccount* found = find(tenant);
  return found != nullptr ? found->bytes() : 0;
}

std::int64_t HeldMemory::total_of(std::string_view tenant) const {
  const std::int64_t rows = store_.read()->memory_of(tenant);
  const MutexLock lock(mutex_);
  const HeldAccount* found = find(tenant);
  return rows + (found != nullptr ? found->bytes() + found->lake_bytes : 0);
}

std::int64_t HeldMemory::without_cache(const HeldAccount& account) const {
  return store_.read()->memory_of(account.tenant) + account.bytes();
}

std::optional<std::int64_t> HeldMemory::cache_bytes_max(const HeldAccount& account) const {
  const std::int64_t limit = tenant_memory_limit(account.tenant, limits_.tenant_bytes_max);
  if (limit == 0) return std::nullopt;
  return std::max(limit - without_cache(account), kSmallBytes);
}

store::MemoryByTenant HeldMemory::totals() const {
  store::MemoryByTenant out = store_.read()->memory_by_tenant();
  const MutexLock lock(mutex_);
  for (const auto& [tenant, held] : accounts_)
    if (const std::int64_t bytes = held->bytes() + held->lake_bytes; bytes != 0) out[tenant] += bytes;
  return out;
}

std::optional<std::int64_t> HeldMemory::ephemeral_bytes_max(std::string_view tenant) const {
  const std::int64_t limit = tenant_memory_limit(tenant, limits_.tenant_bytes_max);
  if (limit == 0) return std::nullopt;
  const std::int64_t rows = store_.read()->memory_of(tenant);
  const MutexLock lock(mutex_);
  const HeldAccount* found = find(tenant);
  return limit - rows - (found != nullptr ? found->consumer_bytes + found->cleaner_bytes : 0);
}

std::string HeldMemory::error_text(const HeldAccount& account, HeldLimit limit) const {
  if (limit == HeldLimit::pressure)
    return "this node is near its memory limit; retry later, or raise the limit (the cgroup's, or "
           "QUEEN_MEMORY_LIMIT_MB)";
  if (limit == HeldLimit::account)
    return fmt::format(
        "the tenant uses {} bytes of memory with a limit of {}; stop consumers, delete data, or ask the "
        "operator to raise QUEEN_TENANT_MEMORY_MB",
        without_cache(account), limits_.tenant_bytes_max);
  return fmt::format(
      "the tenant's consumers use {} bytes of memory, and more would exceed its share of the node's {}; stop "
      "consumers, or ask the operator to raise QUEEN_CONSUMER_MEMORY_MB",
      account.consumer_bytes.load(), consumer_bytes_max());
}

}  // namespace queen::broker
