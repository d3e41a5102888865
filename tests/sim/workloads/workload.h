// A workload runs clients against the node and checks their responses against a model.
#pragma once

#include <memory>
#include <string_view>
#include <vector>

#include "crypto/payload_cipher.h"
#include "sim/checkers/control_history.h"
#include "sim/mixed/counts.h"
#include "sim/models/cursor_model.h"
#include "sim/models/message_model.h"
#include "sim/runtime/client.h"
#include "sim/sink_stats.h"

namespace queen::sim {

// State shared by the workloads of one history.
struct Harness {
  Scheduler& scheduler;
  ClientContext& clients;
  SimNode& node;  // the first one, in a cluster
  SimBucket& bucket;
  Trace& trace;
  MessageModel& messages;
  CursorModel& cursors;
  std::uint64_t seed = 0;
  const crypto::PayloadCipher* cipher = nullptr;
  bool quiet = false;  // clients start no new operations
  std::uint32_t last_endpoint = kNodeEndpoint;
  std::uint64_t calls = 0, responses = 0;
  bool alignment_changed = false;  // the sink was restarted with `day` instead of `hour`, or the reverse
  std::vector<std::string> later_prefixes = {};  // that the sink was restarted with
  SinkScenarioCounts sink_scenarios = {};
  ControlCounts control_counts = {};
  MixedCounts mixed_counts = {};
  // Acknowledged pushes to the deleted queue. Each has a timestamp in (before_us, after_us].
  struct Push {
    std::string partition;
    std::uint64_t offset = 0;
    std::int64_t before_us = 0, after_us = 0;
  };
  std::vector<Push> pushes_to_deleted_queue = {};

  // Returns the node for the final checks. With placement, `node` may have no replica by then.
  SimNode& replica() const { return *clients.nodes().front(); }
  std::unique_ptr<Client> new_client() { return std::make_unique<Client>(clients, ++last_endpoint, seed); }
};

class Workload {
 public:
  virtual ~Workload() = default;
  virtual std::string_view name() const = 0;
  // Starts the clients. They finish soon after Harness::quiet is set.
  virtual void start() = 0;
  virtual bool ended() const = 0;
  // Completes outstanding work. Called once, after faults and clients have stopped; poll ended().
  virtual void drain() {}
  // Checks the state of the running node after the drain. Called again after a final restart.
  virtual void check() = 0;
  // Called last in a mixed history, when all nodes have stopped. It may run the scheduler.
  virtual void after_stop() {}
};

// Runs tasks of one lane and counts them.
class Tasks {
 public:
  explicit Tasks(Executor& lane) : lane_(lane) {}
  void start(Task<void> task) {
    ++running_;
    spawn(lane_, std::move(task), [this] { --running_; });
  }
  bool ended() const { return running_ == 0; }

 private:
  Executor& lane_;
  int running_ = 0;
};

// A definite response, with the log times around the call. submit() returns nullopt instead if the outcome is
// unknown.
template <class Outcome>
struct CallResult {
  ErrorCode code = ErrorCode::none;
  Outcome outcome;
  std::int64_t before_us = 0, after_us = 0;

  bool ok() const { return code == ErrorCode::none; }
};
// Returns true if the error code guarantees that the command had no effect.
bool changed_nothing(ErrorCode code);

machine::Command command_of(Client& client, decltype(machine::Command::body) body);
// Gives `command` the deadline of a request that arrives at `node` now.
machine::Command with_deadline(machine::Command command, SimNode& node);

template <class Outcome>
Task<std::optional<CallResult<Outcome>>> submit(Client& client, decltype(machine::Command::body) body,
                                                std::int64_t timeout_us) {
  using BrokerResult = RequestResult<machine::Outcome>;
  const machine::Command command = command_of(client, std::move(body));
  Client::Start<BrokerResult> start = [command](SimNode& node, UniqueFunction<void(BrokerResult)> done) {
    queen::start(node.broker().writes().submit(with_deadline(command, node)), std::move(done));
  };
  auto reply = co_await client.call<BrokerResult>(std::move(start), timeout_us);
  if (!reply) co_return std::nullopt;
  CallResult<Outcome> result{{}, {}, reply->before_us, reply->after_us};
  if (!reply->value) {
    result.code = reply->value.error().code;
    if (!changed_nothing(result.code)) co_return std::nullopt;
    co_return result;
  }
  result.code = reply->value->code;
  if (result.ok()) {
    auto* outcome = std::get_if<Outcome>(&reply->value->body);
    if (outcome != nullptr) result.outcome = std::move(*outcome);
  }
  co_return result;
}

// Retries the command until it succeeds.
Task<void> configure(Client& client, machine::ConfigureCommand command);

// Encrypts `text` as the API layer does. Returns it unchanged if `cipher` is null.
Bytes maybe_encrypt(Client& client, Bytes text, const crypto::PayloadCipher* cipher,
                    const crypto::Binding& binding = {crypto::Purpose::payload, kDefaultTenant});

// Builds a batch with one message per transaction id, encrypted unless `cipher` is null.
machine::PushBatch batch_of(Client& client, const PartitionName& where, const std::vector<std::string>& ids,
                            const crypto::PayloadCipher* cipher);

}  // namespace queen::sim
