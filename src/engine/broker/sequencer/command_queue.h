// The commands that wait for the planner.
#pragma once

#include <boost/circular_buffer.hpp>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "broker/response.h"
#include "broker/sequencer/admission.h"
#include "machine/commands/commands.h"

namespace queen::broker {

// A command on its way to the planner, and the callback for its outcome.
struct Pending {
  machine::Command command;
  Callback<machine::Outcome> done;
  // If set, the command is moved here after it is planned or fails with not_leader, so that the caller can
  // resubmit it. The caller keeps it valid, and does not use it, until `done` is called or destroyed.
  machine::Command* keep = nullptr;
  bool retried = false;  // the command has already been retried once because the disk was full
  Admission::Permit permit{};
  std::uint64_t bytes = 0;  // the command's estimated size; set by CommandQueue
  // The error `retry` from a leader goes to the caller. Otherwise a follower sends the command again.
  bool caller_retries = false;
};

// Completes `pending` with an error.
void reject(Pending pending, RequestError error);

// Start-time fair queuing: the commands of a tenant keep their order, and the tenant that has had the least
// work done for it goes first. Not thread-safe.
class CommandQueue {
 public:
  std::size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  // The estimated size of all commands.
  std::uint64_t bytes() const { return bytes_; }
  void push(Pending&& pending);
  // Charges the command's tenant, for fair queuing, with the `rows` rows that planning the command read and
  // wrote.
  void charge(const Pending& pending, std::uint64_t rows);
  // Puts `commands` back at the front of their tenants' queues, keeping their order.
  void requeue(std::span<Pending> commands);

  // Moves commands to the empty `batch`, up to the limits. The first command may exceed `bytes_max`. Returns
  // the commands that were left out because their deadline has passed.
  std::vector<Pending> take_batch(std::vector<Pending>& batch, std::size_t commands_max,
                                  std::uint64_t bytes_max, std::int64_t now_mono_us);
  std::vector<Pending> take_late(std::int64_t now_mono_us);
  std::vector<Pending> take_growing();
  std::vector<Pending> take_all();

 private:
  using Ring = boost::circular_buffer<Pending>;  // a std::deque would allocate for each command
  struct Tenant {
    Ring queue;
    std::uint64_t work = 0;
  };
  using Tenants = std::map<std::string, Tenant>;
  Ring& queue_for(Pending& pending);
  void move_front(Ring& from, std::vector<Pending>& to);
  void forget_idle_tenants();
  template <class Predicate>
  std::vector<Pending> take_if(const Predicate& predicate);

  Tenants tenants_;
  std::size_t size_ = 0;
  std::uint64_t bytes_ = 0;
  // The least planning work charged to any tenant that had commands queued at the last take_batch(). A tenant
  // that was idle resumes from this value, so that being idle earns it no lasting priority.
  std::uint64_t work_min_ = 0;
};

}  // namespace queen::broker
