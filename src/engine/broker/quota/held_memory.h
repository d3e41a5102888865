// Counts what a node keeps for a tenant between requests, outside the store: the members of Kafka groups,
// share sessions, the list of consumers, ephemeral queues, the records that the log cleaner is copying, and
// what it has read from its lake. These bytes and those of the tenant's rows (Store::memory_of()) are one
// account. They differ from node to node, so only the planner sees them, and apply never does.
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

// One tenant's part of a HeldMemory. Thread-safe.
struct HeldAccount {
  HeldMemory& memory;
  const std::string tenant;
  std::atomic<std::int64_t> consumer_bytes = 0;   // of its HeldCharges
  std::atomic<std::int64_t> ephemeral_bytes = 0;  // which have a budget of their own
  std::atomic<std::int64_t> cleaner_bytes = 0;    // never refused, or a large append could stop compaction
  std::atomic<std::int64_t> lake_bytes = 0;       // cached or being read; see cache_bytes_max()
  std::atomic<std::uint64_t> purges = 0;          // when it rises, the tenant's state must be dropped

  // Leaves out the lake's cache, which gives way and so must refuse nothing.
  std::int64_t bytes() const { return consumer_bytes + ephemeral_bytes + cleaner_bytes; }
};

// The limit that refuses a charge.
enum class HeldLimit : std::uint8_t { account, share, pressure };
// What only informs operators is optional. It may take half as much, so it never displaces the rest.
enum class HeldNeed : bool { optional, required };

// Counts bytes in an account until it is destroyed. Use it from one thread at a time.
class HeldCharge {
 public:
  // The account and its HeldMemory outlive it.
  explicit HeldCharge(HeldAccount& account) : account_(account) {}
  HeldCharge(HeldCharge&& other) noexcept
      : account_(other.account_), bytes_(std::exchange(other.bytes_, 0)) {}
  ~HeldCharge();

  // Replaces the amount, or changes nothing and returns the limit in the way. An amount that does not grow is
  // always accepted. Call it without the store's lock, which it may take.
  [[nodiscard]] std::optional<HeldLimit> set(std::size_t bytes, HeldNeed need = HeldNeed::required);
  std::size_t bytes() const { return static_cast<std::size_t>(bytes_); }

 private:
  HeldAccount& account_;
  std::int64_t bytes_ = 0;
};

// The charges of all tenants share a budget. A tenant may have as much as it leaves free, not counting the
// last quarter, or a thirty-second of all that it leaves free (Choudhury and Hahne, "Dynamic Queue Length
// Thresholds for Shared-Memory Packet Switches", 1998). One tenant alone therefore gets three eighths, and
// tenants that take all they can leave room for small ones. Thread-safe; its mutex is a leaf.
class HeldMemory {
 public:
  // Up to this, neither a full account nor memory pressure refuses a tenant, whose consumers relieve both.
  static constexpr std::int64_t kSmallBytes = 256 << 10;

  struct Limits {
    std::uint64_t consumer_bytes_max = UINT32_MAX;  // the budget
    std::uint64_t tenant_bytes_max = 0;             // see tenant_memory_limit()
    std::function<bool()> pressure{};               // whether the memory limit is reached; may be empty
  };
  // `store` outlives it.
  HeldMemory(const store::SharedStore& store, Limits limits) : store_(store), limits_(std::move(limits)) {}

  // Shared by those who charge it. An account that nobody has is forgotten.
  std::shared_ptr<HeldAccount> account(std::string_view tenant);
  // Raises HeldAccount::purges.
  void purge(std::string_view tenant);

  // Returns HeldAccount::bytes() of the tenant. It does not allocate.
  std::int64_t bytes_of(std::string_view tenant) const;
  std::int64_t consumer_bytes() const { return consumer_bytes_; }
  std::int64_t consumer_bytes_max() const { return static_cast<std::int64_t>(limits_.consumer_bytes_max); }

  // These include the rows, so they take the store's lock. The first two also include the lake's cache.
  std::int64_t total_of(std::string_view tenant) const;
  store::MemoryByTenant totals() const;
  // Returns what the account leaves for ephemeral queues, which may be negative, or nullopt without a limit.
  std::optional<std::int64_t> ephemeral_bytes_max(std::string_view tenant) const;
  // Returns what it leaves for the lake's cache, at least kSmallBytes, or nullopt without a limit.
  std::optional<std::int64_t> cache_bytes_max(const HeldAccount& account) const;
  // Names the usage, the limit and the remedy.
  std::string error_text(const HeldAccount& account, HeldLimit limit) const;

 private:
  friend class HeldCharge;
  std::optional<HeldLimit> add(HeldAccount& account, std::int64_t bytes, HeldNeed need);
  void release(HeldAccount& account, std::int64_t bytes);
  std::int64_t without_cache(const HeldAccount& account) const;
  HeldAccount* find(std::string_view tenant) const REQUIRES(mutex_);

  const store::SharedStore& store_;
  const Limits limits_;
  std::atomic<std::int64_t> consumer_bytes_ = 0;  // grows only under the mutex
  mutable Mutex mutex_;
  std::map<std::string, std::shared_ptr<HeldAccount>, std::less<>> accounts_ GUARDED_BY(mutex_);
  std::size_t prune_at_ GUARDED_BY(mutex_) = 0;  // number of accounts
};

}  // namespace queen::broker
