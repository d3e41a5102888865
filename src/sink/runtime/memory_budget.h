// One buffer budget for every queue of every sink of a node (s3-sink.md 18; HD-14). On one
// executor; only total() and limit() may be called elsewhere.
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

  // What the queue `key` (tenant and queue, each percent-encoded, joined by a slash) holds now, in bytes of
  // weight.
  void report(const std::string& key, std::uint64_t bytes);
  void leave(const std::string& key);
  // The queue's tenant has used its reservation, and the shared half is full.
  bool exceeded(const std::string& key) const;
  // exceeded(), and this queue holds the most of its tenant: it closes its window.
  bool must_close(const std::string& key) const;
  // While exceeded(), only the tenant's largest queue goes on reading, because it may need the rest of its
  // partitions before it can close. The total passes the limit by the reads of one queue per tenant.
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
  std::atomic<std::uint64_t> total_ = 0;
  std::map<std::string, Tenant> tenants_;  // bounded by the queues of the node
};

}  // namespace queen::sink
