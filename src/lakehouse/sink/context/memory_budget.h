// The buffer budget shared by all queues of a node. Used on a single executor, except that total() and
// limit() are thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <string>

namespace queen::sink {

// Half of the budget is reserved for the tenants that run queues, in equal parts; the other half is shared. A
// tenant whose uploads hang therefore cannot stop the reads of another.
class MemoryBudget {
 public:
  explicit MemoryBudget(std::uint64_t limit_bytes) : limit_(limit_bytes) {}

  // Sets the weight, in bytes, that a queue has buffered. `key` is `<tenant>/<queue>`, each percent-encoded.
  void report(const std::string& key, std::uint64_t bytes);
  void leave(const std::string& key);
  // Changes the memory that a rewrite of the queue's files holds. It counts for the tenant but not for the
  // queue, which cannot free it by closing a window.
  void report_rewrite(const std::string& key, std::uint64_t old_bytes, std::uint64_t new_bytes);
  // The rewrites of all tenants share half of the budget, but one may always run.
  bool admits_rewrite(std::uint64_t bytes) const {
    return rewrite_bytes_ == 0 || rewrite_bytes_ + bytes <= limit_ / 2;
  }
  // Returns true if the queue's tenant has used its reservation and the shared half is full.
  bool exceeded(const std::string& key) const;
  // Returns true if exceeded() and this is the tenant's largest queue, which must then close its window.
  bool must_close(const std::string& key) const;
  // While exceeded(), only the tenant's largest queue may read, because it may need its remaining partitions
  // before it can close. The total can therefore exceed the limit by the reads of one queue per tenant.
  bool may_read(const std::string& key) const;
  std::uint64_t total() const { return total_; }
  std::uint64_t limit() const { return limit_; }

 private:
  struct Tenant {
    std::uint64_t bytes = 0;
    std::map<std::string, std::uint64_t> queues;
  };
  bool is_largest(const std::string& key) const;

  std::uint64_t limit_;
  std::uint64_t rewrite_bytes_ = 0;
  std::atomic<std::uint64_t> total_ = 0;
  std::map<std::string, Tenant> tenants_;  // bounded by the queues of the node
};

}  // namespace queen::sink
