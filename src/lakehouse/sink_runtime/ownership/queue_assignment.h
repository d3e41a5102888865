// Policy for assigning queues to nodes: fair shares, claim delays and rebalancing. Does no I/O. Callers pass
// in times as monotonic µs.
#pragma once

#include <cstdint>
#include <flat_set>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace queen::sink {

// Counts the queues whose leases this node holds or is about to claim. A queue's task takes a numbered ticket
// before it checks that count, so no two tasks see the same one. Used on a single executor.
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
    // Returns how many queues this node began to claim before this ticket's queue, and still holds or is
    // claiming.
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
  std::flat_set<std::uint64_t> tickets_;
  std::uint64_t last_ = 0;
};

// Returns how many of a sink's queues one node should hold: ceil(queues / max(nodes, 1)).
std::size_t fair_share(std::size_t queues, std::size_t nodes);

// Inputs of claim_at_us(), which returns when this node may claim a queue's free lease. A node waits longer
// the more queues it holds, and a whole lease TTL more if it already has its fair share of them, so that the
// least loaded node claims first.
struct ClaimTiming {
  std::int64_t found_free_us = 0;
  std::int64_t jitter_us = 0;
  std::int64_t lease_ttl_us = 0;
  // How many queues, of all sinks, this node holds or began to claim before this queue.
  std::size_t node_load = 0;
  // How many queues of this sink this node holds or began to claim before this queue.
  std::size_t sink_load = 0;
  std::size_t share = 1;  // this node's fair share of the sink's queues
  // When this node last gave the queue up for another node to take. Ignored after two lease TTLs.
  std::optional<std::int64_t> handed_off_at_us;
};
std::int64_t claim_at_us(const ClaimTiming& timing);
// Returns the delay before polling a lease that another node holds.
std::int64_t lease_poll_delay_us(std::int64_t lease_ttl_us, std::size_t held, std::size_t share,
                                 std::int64_t jitter_us);

struct HeldQueue {
  std::string name;
  std::uint64_t buffered = 0;
};

// Chooses a queue to give up to other nodes, one at a time, once this node has held more than its fair share
// for a full lease TTL.
class Rebalancer {
 public:
  explicit Rebalancer(std::int64_t lease_ttl_us) : ttl_us_(lease_ttl_us) {}
  // Returns the queue whose lease this node should now give up to even out the load, if any. Called
  // periodically.
  std::optional<std::string> evaluate(std::int64_t now_us, std::size_t share,
                                      const std::vector<HeldQueue>& held);
  void on_released(const std::string& queue, std::int64_t now_us);
  // Notes that another node holds the queue, which completes its hand-off if this node had released it.
  void on_held_elsewhere(const std::string& queue);
  // Cancels the plan to give `queue` to another node, if the queue's task has not released it.
  void on_abandoned(const std::string& queue);
  const std::optional<std::string>& current_hand_off() const { return hand_off_; }

 private:
  std::int64_t ttl_us_;
  std::optional<std::string> hand_off_;
  std::optional<std::int64_t> released_at_us_;
  std::optional<std::int64_t> above_since_us_;
};

}  // namespace queen::sink
