// Counts what a node keeps for a tenant between requests, outside the store: the members of Kafka groups,
// share sessions, the list of consumers, ephemeral queues, the records that the log cleaner is copying, and
// what it has read from its lake. These bytes and those of the tenant's rows (Store::memory_of()) are one
// account. The bytes outside the store differ from node to node, so only the planner may use them: apply must
// give the same result everywhere.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/mutex.h"
#include "store/store.h"

namespace queen::broker {

class HeldMemory;

// The memory that this node keeps for one tenant outside the store, by use. Thread-safe.
struct HeldAccount {
  HeldMemory& memory;
  const std::string tenant;
  // The memory for the state of the tenant's consumers: the sum of its HeldCharges.
  std::atomic<std::int64_t> consumer_bytes = 0;
  // The memory of the tenant's ephemeral queues, which also have a budget of their own.
  std::atomic<std::int64_t> ephemeral_bytes = 0;
  // The memory that Kafka compaction uses for the tenant. It is counted but never refused, or one large batch
  // of records could stop compaction for good.
  std::atomic<std::int64_t> cleaner_bytes = 0;
  // The memory of the tenant's lake data that is cached or being read; see cache_bytes_max().
  std::atomic<std::int64_t> lake_bytes = 0;
  // How often the tenant's data has been purged. When this rises, those who keep state for the tenant must
  // drop it.
  std::atomic<std::uint64_t> purges = 0;

  // Returns the bytes that count against the tenant's memory limit. The cache of lake data is left out: it
  // shrinks as the tenant nears its limit, so it must not cause a refusal.
  std::int64_t bytes() const { return consumer_bytes + ephemeral_bytes + cleaner_bytes; }
};

// The limit that refuses memory to a tenant: the tenant's own limit (`account`), its share of the budget for
// consumers (`share`), or the node's memory limit (`pressure`).
enum class HeldLimit : std::uint8_t { account, share, pressure };
// A memory charge is optional if its state only informs operators, as the list of consumers does. Optional
// charges are refused at half of the tenant's share of the budget, so they never displace required ones.
enum class HeldNeed : bool { optional, required };

// Counts bytes of memory in a tenant's account until this object is destroyed. Use it from one thread at a
// time.
class HeldCharge {
 public:
  // Starts a charge of 0 bytes to a tenant's memory account. The account and the HeldMemory that issued it
  // must outlive the charge.
  explicit HeldCharge(HeldAccount& account) : account_(account) {}
  HeldCharge(HeldCharge&& other) noexcept
      : account_(other.account_), bytes_(std::exchange(other.bytes_, 0)) {}
  ~HeldCharge();

  // Sets the charge to `bytes` and returns nullopt, or changes nothing and returns the limit that refuses it.
  // A charge that does not grow is always accepted. Call it without the store's lock, because it may take
  // that lock.
  [[nodiscard]] std::optional<HeldLimit> set(std::size_t bytes, HeldNeed need = HeldNeed::required);
  std::size_t bytes() const { return static_cast<std::size_t>(bytes_); }

 private:
  HeldAccount& account_;
  std::int64_t bytes_ = 0;
};

// Counts each tenant's memory outside the store. The consumers of all tenants share a budget. A tenant may
// hold as much as then remains free beyond the last quarter of the budget or, if that is more, a
// thirty-second of all that remains free (Choudhury and Hahne, "Dynamic Queue Length Thresholds for
// Shared-Memory Packet Switches", 1998). One tenant alone therefore gets three eighths, and tenants that take
// all they can leave room for small ones. Thread-safe; no other lock is taken under its mutex.
class HeldMemory {
 public:
  // A tenant's consumers get this much memory even if the tenant is at its limit or the node is short of
  // memory, because consuming is what frees memory in both cases.
  static constexpr std::int64_t kSmallBytes = 256 << 10;

  struct Limits {
    std::uint64_t consumer_bytes_max = UINT32_MAX;  // the memory that the consumers of all tenants share
    std::uint64_t tenant_bytes_max = 0;             // each tenant's memory limit; see tenant_memory_limit()
    std::function<bool()> pressure{};  // returns whether the node's memory limit is reached; may be empty
  };
  // `store` must outlive this object.
  HeldMemory(const store::SharedStore& store, Limits limits) : store_(store), limits_(std::move(limits)) {}

  // Returns the tenant's memory account, which all who charge it share. An account is forgotten some time
  // after the last pointer to it is dropped.
  std::shared_ptr<HeldAccount> account(std::string_view tenant);
  // Tells all who keep state for the tenant to drop it, by raising HeldAccount::purges.
  void purge(std::string_view tenant);

  // Returns the tenant's memory outside the store that counts against its limit (HeldAccount::bytes()). It
  // does not allocate.
  std::int64_t bytes_of(std::string_view tenant) const;
  std::int64_t consumer_bytes() const { return consumer_bytes_; }
  std::int64_t consumer_bytes_max() const { return static_cast<std::int64_t>(limits_.consumer_bytes_max); }

  // The following methods also count the memory of the tenant's rows, so they take the store's lock.
  // total_of() and totals() include the cache of lake data.
  std::int64_t total_of(std::string_view tenant) const;
  store::MemoryByTenant totals() const;
  // Returns the bytes that the tenant's memory limit leaves for ephemeral queues, which may be negative, or
  // nullopt without a limit.
  std::optional<std::int64_t> ephemeral_bytes_max(std::string_view tenant) const;
  // Returns the bytes that the tenant's memory limit leaves for caching lake data, at least kSmallBytes, or
  // nullopt without a limit.
  std::optional<std::int64_t> cache_bytes_max(const HeldAccount& account) const;
  // Returns the error text for a tenant that was refused memory, which names the usage, the limit and the
  // remedy.
  std::string error_text(const HeldAccount& account, HeldLimit limit) const;

 private:
  friend class HeldCharge;
  std::optional<HeldLimit> add(HeldAccount& account, std::int64_t bytes, HeldNeed need);
  void release(HeldAccount& account, std::int64_t bytes);
  std::int64_t without_cache(const HeldAccount& account) const;
  HeldAccount* find(std::string_view tenant) const REQUIRES(mutex_);

  const store::SharedStore& store_;
  const Limits limits_;
  // The memory of all tenants' consumers. It grows only under the mutex.
  std::atomic<std::int64_t> consumer_bytes_ = 0;
  mutable Mutex mutex_;
  std::map<std::string, std::shared_ptr<HeldAccount>, std::less<>> accounts_ GUARDED_BY(mutex_);
  std::size_t prune_at_ GUARDED_BY(mutex_) = 0;  // the number of accounts at which unused ones are dropped
};

}  // namespace queen::broker
