// The ownership loop of one queue on one node: poll the lease, claim it, run the queue and release the lease.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "sink_runtime/context/sink_context.h"
#include "table/glue_publisher.h"

namespace queen::sink {

// Competes for one queue's lease, and copies the queue to the bucket while it holds it. Used on the sink's
// executor. The object must outlive its run().
class QueueTask {
 public:
  QueueTask(SinkContext& sink, std::string queue) : context_(sink, std::move(queue)) {}

  // Claims and copies the queue repeatedly. Returns after stop(), with the lease released, or after a
  // simulated crash. Restarts a minute after an exception.
  Task<void> run();
  // Finishes or abandons the queue's current upload, releases its lease and makes run() return.
  void stop() { context_.interrupt.stop(); }
  // Gives the queue to another node: finishes or abandons its current upload, releases the lease and resumes
  // polling it.
  void hand_off() { context_.interrupt.hand_off(); }
  // Tell the task of a change of its queue, and of one of a KV row that others write for it.
  void wake() { context_.wake(); }
  void note_request();

  // After the monotonic time `us`, run() also returns if the queue does not exist and its files in the bucket
  // need no work.
  void keep_until(std::int64_t us) { keep_until_us_ = us; }
  const std::string& queue() const { return context_.queue; }
  // Returns true from the claim of the lease until its release.
  bool held() const { return context_.row.owned_here; }
  // A queue that does not exist is in no node's share, so it is never handed off. That would end the
  // maintenance of its table each time.
  bool is_in_share() const { return held() && !context_.absent; }
  std::uint64_t buffered() const { return context_.row.buffered_bytes; }
  QueueState state() const { return context_.row.state; }

 private:
  enum class Next : std::uint8_t { again, end };
  Task<void> ownership_loop();
  // Waits until this node has acquired the queue's lease. Returns false if the task is stopped first.
  Task<bool> acquire(Lease& lease);
  Task<bool> claim_after_delay(Lease& lease);
  Task<std::optional<LeasePollResult>> poll_lease(Lease& lease);
  Task<bool> claim(Lease& lease);
  Task<void> wait_after_failure(const CallError& error);
  Task<void> wait_while_held(std::string holder);
  Task<RunStop> run_held(Lease& lease);
  Task<Next> on_run_ended(RunStop stop);
  Task<Next> wait_before_retry(std::int64_t us);
  void take_tickets();
  void drop_tickets();
  void drop_hand_off();
  void reset_run_state();

  QueueContext context_;
  GluePublisher glue_{context_};
  // Counts this queue in the node's load, from the start of a claim of its lease until the release.
  ClaimOrder::Ticket node_ticket_;
  std::optional<std::int64_t> handed_off_at_us_;
  std::int64_t keep_until_us_ = INT64_MAX;
  std::string last_holder_;
  std::uint64_t failures_ = 0;  // consecutive failures to read or claim the queue's lease
  bool missing_logged_ = false;
};

}  // namespace queen::sink
