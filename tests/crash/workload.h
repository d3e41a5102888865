// A deterministic, seeded workload for a MiniNode.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>

#include "crash/model.h"
#include "support/manual_clock.h"
#include "support/ram_disk.h"

namespace queen::crash {

// A named log configuration. All use very small files, so that they roll often.
struct LogConfig {
  std::string name;
  NodeOptions options;
};
std::vector<LogConfig> log_configs();

// Adds up the fields of reclamation log events whose names are keys of `sums`.
class CountingLog final : public LogSink {
 public:
  explicit CountingLog(std::map<std::string, int>& sums) : sums_(sums) {}
  bool enabled(LogLevel, std::string_view) const override { return true; }
  void write(LogLevel, std::string_view, std::string_view event, std::span<const LogField> fields) override;

 private:
  std::map<std::string, int>& sums_;
};

class Workload {
 public:
  Workload(disk::RamDisk& disk, NodeOptions options, std::uint64_t seed);

  Status start();
  // Runs `steps` random steps, or fewer if the node stops or a check fails.
  void run(int steps);
  // Runs a fixed sequence that includes every kind of step and creates every kind of file.
  void run_every_kind();

  MiniNode& node() { return node_; }
  // Returns the last acknowledged entry. Entries up to written() may also survive a crash.
  std::uint64_t acknowledged() const { return acknowledged_; }
  std::uint64_t written() const { return written_; }
  const Model& model_at(std::uint64_t index) const { return *models_.at(index); }
  std::optional<std::uint64_t> digest_at(std::uint64_t index) const;
  std::uint64_t rejected() const { return rejected_; }
  const std::map<std::string, int>& step_counts() const { return step_counts_; }
  // Describes a result that contradicted the model; empty if there was none.
  const std::string& violation() const { return violation_; }
  // Returns the error of a failed restart; empty if there was none.
  const std::string& boot_error() const { return boot_error_; }

  // Set to may_fail when disk faults are injected.
  Reads reads = Reads::must_succeed;
  // Called for each entry before it is written.
  std::function<void(const Planned&)> on_planned;
  // Called after each durable checkpoint.
  std::function<void()> on_checkpoint;

 private:
  struct Request {
    machine::Command command;
    std::vector<std::vector<std::uint32_t>> numbers;
  };
  using Requests = std::vector<Request>;

  void step(int kind);
  // Plans one entry per list and writes them as a group. Returns the last entry's outcomes, or none on
  // failure.
  std::vector<machine::Outcome> submit(std::vector<Requests> entries);
  void apply_group(const std::vector<Planned>& group);

  Request push(std::vector<std::pair<std::string, std::string>> targets, int items);
  Request put_kv();
  void push_some();
  void push_group();
  void push_again();
  void pop_and_ack();
  // Pops messages and returns a command that acknowledges all of them.
  machine::AckCommand pop_some();
  // Defined in workload_transact.cc.
  void transact();
  // Defined in workload_timers.cc.
  machine::TimerOp timer_op();
  void schedule_timers();
  void fire_timers();
  // Defined in workload_cold.cc.
  std::vector<machine::Outcome> submit_with_cold_reads(Request request);
  void check_claims(const machine::PopCommand& pop, const machine::PopOutcome& popped);
  void check_ack(machine::AckCommand ack, machine::AckOutcome acked);
  void drop_rows();
  void ack_again();
  void scrub();
  void retain(bool all);
  void configure();
  void delete_queue();
  void restart(bool graceful);
  template <class Body>
  Request make_request(Body body) {
    return {machine::Command{std::string(kDefaultTenant), uuid(), std::move(body)}, {}};
  }
  Uuid uuid();
  std::uint64_t pick(std::uint64_t below) { return random_.next() % below; }
  std::string queue() { return "q" + std::to_string(pick(3)); }
  std::string partition() { return "p" + std::to_string(pick(2)); }

  std::map<std::string, int> step_counts_;
  CountingLog log_{step_counts_};
  ManualClock clock_;
  MiniNode node_;
  SeededRandom random_;
  std::map<std::uint64_t, std::shared_ptr<const Model>> models_;
  std::map<std::uint64_t, std::uint64_t> digests_;
  std::uint64_t acknowledged_ = 0, written_ = 0, rejected_ = 0, uuids_ = 0;
  std::uint32_t numbers_ = 0, transactions_ = 0;
  std::string violation_, boot_error_;
};

}  // namespace queen::crash
