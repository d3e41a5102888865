#include "store/memory_accounts.h"

#include <algorithm>

#include "store/schema/erasure_rows.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"

namespace queen::store::detail {
namespace {

BytesView after(BytesView key, std::size_t bytes) {
  return key.substr(std::min(bytes, key.size()));
}

}  // namespace

// There is no default case, so that a new table does not compile until its rows have an owner.
void MemoryAccounts::charge(Keyspace keyspace, BytesView key, BytesView value, std::int64_t bytes) {
  using enum Keyspace;
  switch (keyspace) {
    case queues:
    case groups:
    case dlq:
    case kv:
    case timers:
    case streams_queries:
    case eph_config:
    case traces:
    case trace_names:
    case topics:
    case sequences:
    case transactors:
    case staged:
      return charge_tenant(key, bytes);
    case erasures:
      return charge_tenant(after(key, sizeof(ErasureStage)), bytes);
    case timers_due:
      return charge_tenant(after(key, sizeof(std::int64_t)), bytes);
    case producer_expiry:
      return charge_tenant(after(key, sizeof(Keyspace) + sizeof(std::int64_t)), bytes);
    case quotas:
      return charge_tenant(after(key, sizeof(QuotaKind)), bytes);
    case kv_expiry:
    case trace_expiry:
      return charge_tenant(decode_bytes_row(value).value_or(Bytes()), bytes);
    case redrives:
      return charge_tenant(after(key, sizeof(RedriveState)), bytes);
    case redriven:
    case dlq_by_pos:
    case garbage:
      return charge_partition(key, bytes);
    case streams_state:
      return charge_partition(after(key, sizeof(Uuid)), bytes);
    case partitions:
    case partitions_by_key:
    case queue_partitions:
    case cursors:
    case leases_by_worker:
    case pending:
    case txns:
    case counters:
      return;  // they have no rows of bytes
    case meta:
    case flags:
    case dedup:
    case request_ids:
    case request_expiry:
    case partition_files:
    case seg_loc:
    case files:
      default_bytes_ += bytes;
  }
}

void MemoryAccounts::add_partition(Pid pid, std::string_view tenant) {
  if (tenant == kDefaultTenant) return;
  Accounts::value_type& owner = account(tenant);
  if (partitions_.emplace(pid.value, Partition{&owner, 0}).second) ++owner.second.partitions;
}

MemoryAccounts::Accounts::value_type& MemoryAccounts::account(std::string_view tenant) {
  const auto found = accounts_.find(tenant);
  return found != accounts_.end() ? *found : *accounts_.emplace(tenant, Account{}).first;
}

void MemoryAccounts::add(Accounts::value_type& owner, std::int64_t bytes) {
  owner.second.bytes += bytes;
  if (owner.second.bytes == 0 && owner.second.partitions == 0) accounts_.erase(accounts_.find(owner.first));
}

// A tenant is a UUID, so its name has no escapes.
void MemoryAccounts::charge_tenant(BytesView name, std::int64_t bytes) {
  charge(name.substr(0, name.find('\0')), bytes);
}

void MemoryAccounts::charge(std::string_view tenant, std::int64_t bytes) {
  if (bytes == 0) return;
  if (tenant != kDefaultTenant) return add(account(tenant), bytes);
  default_bytes_ += bytes;
}

void MemoryAccounts::charge_partition(BytesView pid, std::int64_t bytes) {
  charge(Pid{KeyReader(pid).u64()}, bytes);
}

void MemoryAccounts::charge(Pid pid, std::int64_t bytes) {
  const auto found = partitions_.find(pid.value);
  if (found == partitions_.end()) {
    default_bytes_ += bytes;
    return;
  }
  Accounts::value_type& owner = *found->second.owner;
  found->second.bytes += bytes;
  if (found->second.bytes == 0) {
    --owner.second.partitions;
    partitions_.erase(found);
  }
  add(owner, bytes);
}

std::int64_t MemoryAccounts::bytes_of(std::string_view tenant) const {
  if (tenant == kDefaultTenant) return default_bytes_;
  const auto found = accounts_.find(tenant);
  return found == accounts_.end() ? 0 : found->second.bytes;
}

MemoryByTenant MemoryAccounts::all() const {
  MemoryByTenant out{{std::string(kDefaultTenant), default_bytes_}};
  for (const auto& [tenant, one] : accounts_) out.emplace(tenant, one.bytes);
  return out;
}

}  // namespace queen::store::detail
