// A replica's storage and threads, in memory and in virtual time, without the parts that use them.
#pragma once

#include <gtest/gtest.h>

#include "broker/pipeline/submitter.h"
#include "broker/replica_context.h"
#include "broker/sequencer/log_routing.h"
#include "support/manual_executor.h"
#include "support/memory_checkpoint.h"
#include "support/ram_disk.h"

namespace queen::broker::testing {

class ReplicaContextFixture : public ::testing::Test, private Executors {
 protected:
  struct Submitted {
    machine::Command command;
    Callback<machine::Outcome> done;
  };

  ManualExecutor& timers() { return static_cast<ManualExecutor&>(*threads_.timers); }

  ManualClock clock_;
  SeededRandom random_{1};
  Settings settings_;
  disk::RamDisk disk_;
  store::Store store_;
  ReplicaThreads threads_{*this, *this};
  std::unique_ptr<store::CheckpointFile> checkpoint_ = store::make_memory_checkpoint();
  std::unique_ptr<qlog::QueueLogs> logs_ = open_logs();
  ReplicaContext context_{
      settings_, store_, *checkpoint_, *logs_, threads_, disk_, clock_, random_, Logger(null_log(), "test")};
  std::deque<Submitted> submitted_;
  Submitter submitter_{context_, [this](Pending pending) {
                         if (pending.keep != nullptr) *pending.keep = pending.command;
                         submitted_.push_back({std::move(pending.command), std::move(pending.done)});
                       }};
  Submit submit_ = [this](machine::Command command) { return submitter_.run_step(std::move(command)); };

 private:
  std::unique_ptr<Executor> thread(std::string) final { return std::make_unique<ManualExecutor>(clock_); }
  std::unique_ptr<Pool> pool(std::string name, std::size_t) final {
    return std::make_unique<ThreadPool>(std::move(name), 1);
  }
  std::unique_ptr<qlog::QueueLogs> open_logs() {
    qlog::Options options;
    options.directory = "/qlog";
    return qlog::QueueLogs::open(disk_, *threads_.readers, options, {}, appends_of_entry(),
                                 Logger(null_log(), "test"))
        .value();
  }
};

}  // namespace queen::broker::testing
