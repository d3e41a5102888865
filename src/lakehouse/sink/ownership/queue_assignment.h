// Policy for assigning queues to nodes: fair shares, claim delays and rebalancing. Does no I/O. Callers pass
// in times as monotonic µs.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace queen::sink {

// Orders the tasks that hold or are about to claim a queue. A task takes a ticket before it checks the load,
// so no two tasks see the same count. Used on a single executor.
class ClaimOrder {
 public:
  class Ticket {
   public:
    Ticket() = default;
    Ticket(ClaimOrder* claims, std::uint64_t ticket) : claims_(claims), ticket_(ticket) {}
    Ticket(Ticket&& other) noexcept
        : claims_(std::exchange(other.claims_, nullptr)), ticket_(other.ticket_) {}
    Ticket& operator=(Ticket&& other) noexcept {
      std::swap(claims_, other.claims_);
      std::swap(ticket_, other.ticket_);
      return *this;
    }
    ~Ticket() {
      if (claims_ != nullptr) claims_->tickets_.erase(ticket_);
    }
    // Returns the number of earlier tickets that are still held.
    std::size_t ahead() const { return claims_ == nullptr ? 0 : claims_->before(ticket_); }

   private:
    ClaimOrder* claims_ = nullptr;
    std::uint64_t ticket_ = 0;
  };
  Ticket take() {
    tickets_.insert(++last_);
    return Ticket(this, last_);
  }
  std::size_t size() const { return tickets_.size(); }

 private:
  std::size_t before(std::uint64_t ticket) const;
  std::set<std::uint64_t> tickets_;
  std::uint64_t last_ = 0;
};

// ceil(queues / max(nodes, 1)).
std::size_t fair_share(std::size_t queues, std::size_t nodes);

// Inputs of claim_at_us(), which returns when a task may claim a free lease. A node waits longer the more
// queues it has, and a whole TTL more if it has its share, so that the least loaded node claims first.
struct ClaimTiming {
  std::int64_t found_free_us = 0;
  std::int64_t jitter_us = 0;
  std::int64_t lease_ttl_us = 0;
  std::size_t node_load = 0;                     // earlier tickets on this node
  std::size_t sink_load = 0;                     // earlier tickets in this sink
  std::size_t share = 1;                         // this node's fair share of the sink's queues
  std::optional<std::int64_t> handed_off_at_us;  // when this node handed the queue off; ignored after 2 TTLs
};
std::int64_t claim_at_us(const ClaimTiming& timing);
// Returns the delay before polling a lease that another node holds.
std::int64_t lease_poll_delay_us(std::int64_t lease_ttl_us, std::size_t held, std::size_t share,
                                 std::int64_t jitter_us);

struct HeldQueue {
  std::string name;
  std::uint64_t buffered = 0;
};

// Hands off one queue at a time once the node has held more than its share for a full TTL.
class Rebalancer {
 public:
  explicit Rebalancer(std::int64_t lease_ttl_us) : ttl_us_(lease_ttl_us) {}
  // Returns the queue to drain and release now, if any. Called periodically.
  std::optional<std::string> evaluate(std::int64_t now_us, std::size_t share,
                                      const std::vector<HeldQueue>& held);
  void on_released(const std::string& queue, std::int64_t now_us);
  // Completes a hand-off once another node holds the queue.
  void on_held_elsewhere(const std::string& queue);
  // Cancels a hand-off that the queue's task did not carry out.
  void on_abandoned(const std::string& queue);
  const std::optional<std::string>& current_hand_off() const { return hand_off_; }

 private:
  std::int64_t ttl_us_;
  std::optional<std::string> hand_off_;
  std::optional<std::int64_t> released_at_us_;
  std::optional<std::int64_t> above_since_us_;
};

}  // namespace queen::sink
