// The process of a node with placement, wired as in `app`: the agent, the relay, the Kafka listener, the
// sink, and a broker for each replica. The machine's own broker is that of the directory group.
#pragma once

#include "placement/agent.h"
#include "placement/relay.h"
#include "sim/placement/stage.h"

namespace queen::sim {

class SimHost final : private placement::Host, private Machine::Guest {
 public:
  // Both outlive it. Crash the machine before destroying it.
  SimHost(PlacementStage& stage, Machine& machine);
  ~SimHost() override;

  Machine& machine() { return machine_; }
  SimNode& replica(std::size_t group);
  // Returns null unless the process is running.
  placement::Agent* agent();
  // Runs a request here or relays it. The process must be running.
  void accept(std::size_t group, ClientRequest request, Delivery reset);

 private:
  struct Slot;
  struct Running;

  void start() override;
  void supervise() override;
  void pause(std::int64_t us) override;
  void begin_stop() override;
  bool drained() const override;
  void end() override;

  Task<Result<broker::Broker*>> open(std::size_t group,
                                     std::function<void(broker::Settings&)> adapt) override;
  Task<void> serve(std::size_t group) override;
  Task<void> release(std::size_t group) override;
  Task<void> close(std::size_t group) override;

  Slot& slot(std::size_t group) { return *slots_.at(group - 1); }
  Logger logger(std::string target) { return {*machine_.node().env().log, std::move(target)}; }
  std::unique_ptr<SimTransport> listen(std::size_t port);
  Task<void> between_steps();
  void start_sink();
  void watch_agent();
  Task<void> dispatch(std::size_t group, ClientRequest request, Delivery reset);
  void run_relayed(placement::Relay::Incoming incoming);

  PlacementStage& stage_;
  Machine& machine_;
  std::vector<std::unique_ptr<Slot>> slots_;  // from group 1 on
  std::unique_ptr<Running> running_;
};

using SimHosts = std::deque<SimHost>;

}  // namespace queen::sim
