// Push, pop and ack helpers that keep the message and cursor models up to date.
#pragma once

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "sim/workloads/workload.h"

namespace queen::sim {

inline constexpr std::int64_t kCallTimeoutUs = 10 * kSecondUs;

// Transaction ids by partition.
using Batches = std::vector<std::pair<PartitionName, std::vector<std::string>>>;

machine::PushCommand push_command(Harness& harness, Client& client, const Batches& batches);
enum class PushRetry : std::uint8_t { one_try, some_tries, until_acknowledged };
// Pushes with retries and updates the message model. Returns true if every message was acknowledged.
Task<bool> tracked_push(Harness& harness, Client& client, Batches batches,
                        PushRetry retry = PushRetry::some_tries);

// Returns a pop of the whole queue that subscribes from the beginning.
machine::PopCommand pop_command(Client& client, const std::string& queue, const std::string& group);
// Pops for a workload that has its own model. Returns nullopt on a timeout.
Task<std::optional<Reply<RequestResult<broker::PopResponse>>>> untracked_pop(Client& client,
                                                                             const machine::PopCommand& body,
                                                                             bool wait);

// Pops and updates the models. Returns nullopt on a timeout or error, and no claims for commit-on-delivery.
Task<std::optional<std::vector<ObservedClaim>>> tracked_pop(Harness& harness, Client& client,
                                                            machine::PopCommand command, bool wait);

// Detects that a group is drained: a pop returns nothing although it was sent after every earlier lease must
// have expired.
class Drain {
 public:
  explicit Drain(const Scheduler& scheduler) : scheduler_(scheduler), last_us_(scheduler.now_us()) {}
  bool ended() const { return ended_; }
  void on_request() { requested_us_ = scheduler_.now_us(); }
  // Records the response to the last pop.
  void on_response(bool empty) {
    if (empty)
      ended_ = requested_us_ - last_us_ >= kQuietUs;
    else
      last_us_ = scheduler_.now_us();
  }

 private:
  static constexpr std::int64_t kQuietUs = 6 * kSecondUs;

  const Scheduler& scheduler_;
  std::int64_t last_us_, requested_us_ = 0;
  bool ended_ = false;
};

// Builds the ack for one message of a claim.
machine::AckItem ack_item(Harness& harness, Client& client, const ObservedClaim& claim, std::int64_t offset,
                          machine::AckStatus status);

}  // namespace queen::sim
