// A cache of bounded size that tenants share, so that one of them cannot push out the values of the others.
#pragma once

#include <algorithm>
#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>

#include "base/mutex.h"

namespace queen {

// While the total cost exceeds the limit, it evicts the least recently used value of the owner that has the
// most. Values that nobody has used for kIdleUs go first, so an owner that is alone can use the whole cache.
// An evicted value stays alive while it is referenced. Times are monotonic. Thread-safe.
template <class Value>
class FairCache {
 public:
  static constexpr std::int64_t kIdleUs = 60'000'000;

  explicit FairCache(std::uint64_t cost_max) : cost_max_(cost_max) {}

  // Each owner has its own keys.
  std::shared_ptr<Value> find(const std::string& owner, const std::string& key, std::int64_t now_us) {
    const MutexLock lock(mutex_);
    const auto share = shares_.find(owner);
    if (share == shares_.end()) return nullptr;
    const auto found = share->second.by_key.find(key);
    if (found == share->second.by_key.end()) return nullptr;
    share->second.order.splice(share->second.order.begin(), share->second.order, found->second);
    found->second->used_us = now_us;
    return found->second->value;
  }

  // Replaces any value of `key`.
  void insert(const std::string& owner, const std::string& key, std::shared_ptr<Value> value,
              std::uint64_t cost, std::int64_t now_us) {
    const MutexLock lock(mutex_);
    drop(owner, key);
    if (cost > cost_max_) return;
    Share& share = shares_[owner];
    share.order.push_front({key, std::move(value), cost, now_us});
    share.by_key.emplace(share.order.front().key, share.order.begin());
    share.cost += cost;
    cost_ += cost;
    const auto claim = [now_us](const auto& one) {
      return std::pair(now_us - one.second.order.back().used_us >= kIdleUs, one.second.cost);
    };
    while (cost_ > cost_max_) {
      const auto& [name, largest] = *std::ranges::max_element(shares_, {}, claim);
      drop(name, largest.order.back().key);
    }
  }

  void erase(const std::string& owner, const std::string& key) {
    const MutexLock lock(mutex_);
    drop(owner, key);
  }

  // Evicts the owner's least recently used values until the others cost at most `cost_max`.
  void trim(const std::string& owner, std::uint64_t cost_max) {
    const MutexLock lock(mutex_);
    for (auto share = shares_.find(owner); share != shares_.end() && share->second.cost > cost_max;
         share = shares_.find(owner))
      drop(owner, share->second.order.back().key);
  }

  std::uint64_t cost() const {
    const MutexLock lock(mutex_);
    return cost_;
  }
  std::uint64_t cost(const std::string& owner) const {
    const MutexLock lock(mutex_);
    const auto share = shares_.find(owner);
    return share == shares_.end() ? 0 : share->second.cost;
  }

 private:
  struct Item {
    std::string key;
    std::shared_ptr<Value> value;
    std::uint64_t cost;
    std::int64_t used_us;
  };
  struct Share {
    std::list<Item> order;  // never empty; the most recently used comes first
    std::unordered_map<std::string_view, typename std::list<Item>::iterator> by_key;
    std::uint64_t cost = 0;
  };

  // The arguments may refer to what it removes.
  void drop(const std::string& owner, const std::string& key) REQUIRES(mutex_) {
    const auto share = shares_.find(owner);
    if (share == shares_.end()) return;
    const auto found = share->second.by_key.find(key);
    if (found == share->second.by_key.end()) return;
    const auto item = found->second;
    cost_ -= item->cost;
    share->second.cost -= item->cost;
    share->second.by_key.erase(found);
    share->second.order.erase(item);
    if (share->second.order.empty()) shares_.erase(share);
  }

  const std::uint64_t cost_max_;
  mutable Mutex mutex_;
  std::map<std::string, Share> shares_ GUARDED_BY(mutex_);
  std::uint64_t cost_ GUARDED_BY(mutex_) = 0;
};

}  // namespace queen
