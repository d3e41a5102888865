// Runs a sequence of random steps on a node and checks each against the reference model.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "crash/mini_node.h"
#include "history/contract.h"
#include "support/manual_clock.h"
#include "support/ram_disk.h"

namespace queen::history {

// Steps are plain numbers so that RapidCheck can shrink a failing history.
struct Step {
  int kind = 0, a = 0, b = 0, c = 0, d = 0;
};
std::string to_string(const Step& step);

class History {
 public:
  History();
  ~History();

  // Runs the steps, restarts the node and checks its final state. Returns the first violation, or an empty
  // string.
  std::string run(const std::vector<Step>& steps);

 private:
  // The claims of an earlier pop, whose lease may have ended.
  struct PastPop {
    std::string group, lease_id;
    std::vector<machine::PopClaim> claims;
  };

  std::string step(const Step& step);
  std::string push(const Step& step);
  std::string pop(const Step& step);
  std::string ack(const Step& step);
  std::string release(const Step& step);
  std::string configure(const Step& step);
  std::string seek(const Step& step);
  std::string renew(const Step& step);
  std::string delete_group(const Step& step);
  std::string restart(bool checkpoint);
  // Plans, logs and applies a command. Sets `now` to the entry's time, or the clock's if there is no entry.
  std::string submit(machine::Command command, machine::Outcome& outcome, std::int64_t& now);
  std::string compare_rows();
  std::string compare_messages();
  template <class Body>
  machine::Command command(Body body) {
    return {std::string(kDefaultTenant), uuid(), std::move(body)};
  }
  Uuid uuid();

  ManualClock clock_;
  disk::RamDisk disk_;
  crash::MiniNode node_;
  Contract contract_;
  std::vector<PastPop> past_pops_;
  std::uint64_t uuids_ = 0;
  std::uint32_t ids_ = 1000;
};

}  // namespace queen::history
