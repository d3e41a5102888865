// A cache whose size is bounded by the total cost of its values.
#pragma once

#include <cstdint>
#include <list>
#include <memory>
#include <unordered_map>
#include <vector>

#include "base/mutex.h"

namespace queen {

// Evicts the least recently used values while the total cost exceeds the limit. An evicted value stays alive
// while it is referenced. Thread-safe; the lock is never held across I/O.
template <class Key, class Value, class Hash = std::hash<Key>>
class LruCache {
 public:
  explicit LruCache(std::uint64_t cost_max) : cost_max_(cost_max) {}

  std::shared_ptr<Value> find(const Key& key) {
    const MutexLock guard(mutex_);
    const auto found = by_key_.find(key);
    if (found == by_key_.end()) return nullptr;
    order_.splice(order_.begin(), order_, found->second);
    return found->second->value;
  }

  // Returns the existing value if `key` is already cached, and `value` otherwise.
  std::shared_ptr<Value> insert(const Key& key, std::shared_ptr<Value> value, std::uint64_t cost) {
    std::list<Item> dropped;  // destroyed after the lock is released: a destructor may block
    const MutexLock guard(mutex_);
    if (const auto found = by_key_.find(key); found != by_key_.end()) return found->second->value;
    if (cost > cost_max_) return value;
    order_.push_front({key, value, cost});
    by_key_.emplace(key, order_.begin());
    cost_ += cost;
    while (cost_ > cost_max_) drop(std::prev(order_.end()), dropped);
    return value;
  }

  void erase(const Key& key) {
    std::list<Item> dropped;
    const MutexLock guard(mutex_);
    if (const auto found = by_key_.find(key); found != by_key_.end()) drop(found->second, dropped);
  }

  // Returns a snapshot of the cached values.
  std::vector<std::shared_ptr<Value>> values() const {
    std::vector<std::shared_ptr<Value>> out;
    const MutexLock guard(mutex_);
    out.reserve(order_.size());
    for (const Item& item : order_) out.push_back(item.value);
    return out;
  }

  std::uint64_t cost() const {
    const MutexLock guard(mutex_);
    return cost_;
  }

  void clear() {
    std::list<Item> dropped;
    const MutexLock guard(mutex_);
    by_key_.clear();
    cost_ = 0;
    dropped.swap(order_);
  }

 private:
  struct Item {
    Key key;
    std::shared_ptr<Value> value;
    std::uint64_t cost;
  };
  void drop(typename std::list<Item>::iterator item, std::list<Item>& dropped) REQUIRES(mutex_) {
    cost_ -= item->cost;
    by_key_.erase(item->key);
    dropped.splice(dropped.end(), order_, item);
  }

  mutable Mutex mutex_;
  std::list<Item> order_ GUARDED_BY(mutex_);
  std::unordered_map<Key, typename std::list<Item>::iterator, Hash> by_key_ GUARDED_BY(mutex_);
  std::uint64_t cost_ GUARDED_BY(mutex_) = 0;
  const std::uint64_t cost_max_;
};

}  // namespace queen
