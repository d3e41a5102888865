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

// One tenant's part of a HeldMemory. Thread-safe.
struct HeldAccount {
  HeldMemory& memory;
  const std::string tenant;
  std::atomic<std::int64_t> consumer_bytes = 0;   // of its HeldCharges
  std::atomic<std::int64_t> ephemeral_bytes = 0;  // of ephemeral queues, which have their own budget
  // The log cleaner's bytes are counted but never refused, because a large append could otherwise stop
  // compaction.
  std::atomic<std::int64_t> cleaner_bytes = 0;
  std::atomic<std::int64_t> lake_bytes = 0;  // cached or being read; see cache_bytes_max()
  std::atomic<std::uint64_t> purges = 0;     // when it rises, the tenant's state must be dropped

  // Returns the bytes that count against the tenant's limit. The lake's cache is left out: it shrinks when
  // the account fills, so it must not cause a refusal.
  std::int64_t bytes() const { return consumer_bytes + ephemeral_bytes + cleaner_bytes; }
};

// The limit that refuses a charge.
enum class HeldLimit : std::uint8_t { account, share, pressure };
// A charge is optional if its state only informs operators, as the list of consumers does. Optional charges
// are refused at half of the tenant's share, so they never displace required ones.
enum class HeldNeed : bool { optional, required };

// Counts bytes in an account until it is destroyed. Use it from one thread at a time.
class HeldCharge {
 public:
  // The account and its HeldMemory must outlive the charge.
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

// The charges of all tenants share a budget. A tenant may hold as much as then remains free beyond the last
// quarter of the budget or, if that is more, a thirty-second of all that remains free (Choudhury and Hahne,
// "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches", 1998). One tenant alone therefore gets
// three eighths, and tenants that take all they can leave room for small ones. Thread-safe; no other lock is
// taken under its mutex.
class HeldMemory {
 public:
  // A tenant's charges up to this total are accepted even if its account is full or the node is short of
  // memory, because its consumers are what frees memory in both cases.
  static constexpr std::int64_t kSmallBytes = 256 << 10;

  struct Limits {
    std::uint64_t consumer_bytes_max = UINT32_MAX;  // the budget
    std::uint64_t tenant_bytes_max = 0;             // see tenant_memory_limit()
    std::function<bool()> pressure{};               // whether the memory limit is reached; may be empty
  };
  // `store` must outlive this object.
  HeldMemory(const store::SharedStore& store, Limits limits) : store_(store), limits_(std::move(limits)) {}

  // Returns the tenant's account, which all who charge it share. An account is forgotten some time after the
  // last pointer to it is dropped.
  std::shared_ptr<HeldAccount> account(std::string_view tenant);
  // Raises HeldAccount::purges.
  void purge(std::string_view tenant);

  // Returns HeldAccount::bytes() of the tenant. It does not allocate.
  std::int64_t bytes_of(std::string_view tenant) const;
  std::int64_t consumer_bytes() const { return consumer_bytes_; }
  std::int64_t consumer_bytes_max() const { return static_cast<std::int64_t>(limits_.consumer_bytes_max); }

  // The following methods also count the tenant's rows, so they take the store's lock. total_of() and
  // totals() include the lake's cache.
  std::int64_t total_of(std::string_view tenant) const;
  store::MemoryByTenant totals() const;
  // Returns what the account leaves for ephemeral queues, which may be negative, or nullopt without a limit.
  std::optional<std::int64_t> ephemeral_bytes_max(std::string_view tenant) const;
  // Returns what the account leaves for the lake's cache, at least kSmallBytes, or nullopt without a limit.
  std::optional<std::int64_t> cache_bytes_max(const HeldAccount& account) const;
  // Returns the error for a refused charge, which names the usage, the limit and the remedy.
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
  std::size_t prune_at_ GUARDED_BY(mutex_) = 0;  // the number of accounts at which unused ones are dropped
};

}  // namespace queen::broker
