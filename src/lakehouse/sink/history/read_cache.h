// What the reads of a node share, and how it is divided among the tenants: the thread, the cache, and the
// memory of what is being downloaded, decoded or used. Used on the reader's executor.
#pragma once

#include <atomic>
#include <map>

#include "base/async/fair_pool.h"
#include "base/async/semaphore.h"
#include "base/fair_cache.h"
#include "broker/quota/held_memory.h"
#include "sink/context/tenant_lake.h"

namespace queen::sink {

// A value is shared with the cache, which may evict it while it is in use.
template <class T>
using Cached = Result<std::shared_ptr<const T>>;

// Counts bytes in a tenant's account while it exists. The account is shared because a cached value may
// outlive its tenant's sink. It may be destroyed on any thread.
class ReadCharge {
 public:
  ReadCharge() = default;
  ReadCharge(std::shared_ptr<broker::HeldAccount> account, std::uint64_t bytes)
      : account_(std::move(account)) {
    resize(bytes);
  }
  ReadCharge(ReadCharge&& other) noexcept { *this = std::move(other); }
  ReadCharge& operator=(ReadCharge&& other) noexcept {
    std::swap(account_, other.account_);
    std::swap(bytes_, other.bytes_);
    return *this;
  }
  ~ReadCharge() {
    if (account_) resize(0);
  }

  void resize(std::uint64_t bytes) {
    account_->lake_bytes += static_cast<std::int64_t>(bytes - std::exchange(bytes_, bytes));  // modulo 2^64
  }

 private:
  std::shared_ptr<broker::HeldAccount> account_;
  std::uint64_t bytes_ = 0;
};

// What the reads of one configuration of a tenant's sink share.
struct TenantReads {
  const std::shared_ptr<broker::HeldAccount> account;  // its tenant owns the values in the cache
  const std::weak_ptr<void> replica;                   // see ReadAccount
  const std::uint64_t id;                              // starts the names of those values
  const std::weak_ptr<TenantLake> lake;
  AsyncSemaphore calls, requests;
  AsyncSemaphore decoding;  // one row group at a time, because its size is known only afterwards
};

// No key of a lake gets a second content, so no value is ever invalidated.
struct ReadCache {
  struct Traffic {
    std::atomic<std::uint64_t> requests{0}, bytes{0};
  };
  // A value, or why it cannot be decoded.
  struct Entry {
    Cached<void> value;
    std::int64_t expires_us;
    ReadCharge charge;
  };

  // Whether the tenant may take `more` bytes outside the cache. It may while the node has room, and always up
  // to an equal share, so that a slow bucket holds back only its own tenant. Errors: busy.
  Status admit(const TenantReads& tenant, std::uint64_t more) const;
  // Returns how much the tenant may have in the cache: what its account leaves, and nothing once its sink or
  // replica is gone. Takes the store's lock.
  std::uint64_t share_of(const TenantReads& tenant) const;
  // Evicts the tenant's values beyond share_of(). Repeats that for all tenants every second, because a share
  // shrinks as the tenant's account fills.
  void trim(const TenantReads& tenant);

  Executor& executor;
  const std::uint64_t bytes_max;
  FairPool turns{executor};
  FairCache<const Entry> values{bytes_max};
  std::map<std::string, std::shared_ptr<TenantReads>> tenants = {};  // a call may outlive its entry
  // The values that are being loaded, by name, each with the other calls that wait for it.
  std::map<std::string, std::vector<Completer<Cached<void>>>*> loading = {};
  Traffic index = {}, data = {};
  // Set while the timer of trim() is pending. The timer holds it weakly, and does nothing if the cache is
  // gone.
  std::shared_ptr<const bool> trim_timer = {};
};

}  // namespace queen::sink
