// A machine of a cluster: a disk, a clock, and a supervisor that restarts its node.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "broker/cluster/directory_repair.h"
#include "broker/health.h"
#include "sim/cluster/histories.h"
#include "sim/cluster/observer.h"
#include "sim/cluster/peer_network.h"

namespace queen::sim {

// Only supervise() starts and ends the process, so the other methods may be called from any task.
class Machine final : private LogSink {
 public:
  // What the machines share. It must outlive them.
  struct World {
    Scheduler& scheduler;
    Executor& network_lane;
    SimBucket& bucket;
    Trace& trace;
    PeerNetwork& peers;
    ClusterObserver& observer;
    ClusterCounts& counts;
    std::function<void(const SimNode&)> on_exit = nullptr;
    std::function<void(Machine&, std::string_view event)> on_log = nullptr;
  };
  Machine(World& world, NodeId id, NodePlan plan, std::int64_t drift_ppm);

  // What runs in the node's process beside its broker.
  struct Guest {
    virtual ~Guest() = default;
    virtual void start() = 0;
    virtual void supervise() = 0;
    virtual void pause(std::int64_t us) = 0;
    virtual void begin_stop() = 0;
    virtual bool drained() const = 0;
    virtual void end() = 0;  // before the broker is destroyed
  };
  Guest* guest = nullptr;

  // Call it between the steps of the scheduler. Blocks while a node stops gracefully.
  void supervise();

  struct Crash {
    std::uint64_t changes = 0;   // of the disk, until it happens
    std::int64_t within_us = 0;  // it happens by then in any case
    PowerLoss loss = PowerLoss::clean;
    std::int64_t down_us = 0;
    std::function<void()> then = nullptr;  // runs while the node is down
  };
  void crash(const Crash& crash);
  // Stops the node gracefully, if it is running.
  void stop(std::int64_t down_us);
  void pause(std::int64_t us);
  void stall(std::string_view thread, std::int64_t us);
  void fill_disk(std::uint64_t free_bytes, std::int64_t us);
  void fail_disk(disk::RamOp op, std::uint64_t nth);
  void hang_disk(std::int64_t us);
  // From now on the node may find damage. If `expendable`, it is wiped when it refuses to boot.
  enum class Expendable : bool { no, yes };
  void expect_damage(Expendable expendable) { damage_ = expendable; }
  bool damaged() const { return damage_.has_value(); }
  // Ends the faults of the disk and the threads, and lets a node that is down boot now.
  void heal();

  // While it is held, the node does not boot.
  void hold() { held_ = true; }
  void release() { held_ = false; }
  // The same for a fault that cuts its power, which may overlap with an operator's work.
  void set_unplugged(bool unplugged) { unplugged_ = unplugged; }
  // The node must be down.
  void replace_disk(const disk::RamDisk& contents);
  // The settings of the next boot.
  replica::RaftSettings& settings() { return *plan_.broker.raft; }

  const NodePlan& plan() const { return plan_; }
  NodeId id() const { return id_; }
  SimNode& node() { return node_; }
  SimClock& clock() { return clock_; }
  disk::RamDisk& disk() { return disk_; }
  bool down() const { return !node_.up() && !crash_ && !repair_; }
  // Returns nullopt unless the node is running, and is not about to stop or crash.
  std::optional<broker::Health> health();
  // Returns null unless the node is running, and is not about to stop.
  replica::HistoryService* history_service();
  // Starts only that part of the process, as a node does to find advice when it cannot boot. The node must be
  // down, and stay so until the result is destroyed.
  Result<std::unique_ptr<SimHistories>> open_histories();

 private:
  bool enabled(LogLevel level, std::string_view /*target*/) const override { return level >= LogLevel::info; }
  void write(LogLevel level, std::string_view target, std::string_view event,
             std::span<const LogField> fields) override;
  void note_event(std::string_view event, std::span<const LogField> fields);
  void boot();
  Status start_process();
  bool begin_repair();
  void end_repair();
  void on_refusal();
  void kill(PowerLoss loss, std::int64_t down_us);
  void finish_stop();
  void on_exit(std::int64_t down_us);
  std::int64_t now_us() const { return world_.scheduler.now_us(); }

  World& world_;
  const NodeId id_;
  NodePlan plan_;
  disk::RamDisk disk_;
  SimClock clock_;

  std::optional<Crash> crash_;
  std::int64_t crash_by_us_ = 0, boot_at_us_ = 0;
  std::optional<std::int64_t> stop_down_us_;   // set during a graceful stop
  std::optional<std::int64_t> full_until_us_;  // of the disk
  bool held_ = false, unplugged_ = false;
  bool disk_faulty_ = false;  // since the last boot, so the node may fail
  struct Process {
    bool exits = false;  // it has failed, or its replica must be opened again
    bool receives_snapshot = false;
  } process_;
  bool installs_snapshot_ = false;  // at the next boot

  std::optional<Expendable> damage_;

  std::unique_ptr<SimHistories> histories_;
  std::unique_ptr<SimTransport> transport_;
  struct Repair {
    broker::Settings settings;
    std::unique_ptr<crash::DiskCheckpoints> checkpoints;
    SeededRandom random;
    std::unique_ptr<SimExecutor> executor;
    std::unique_ptr<broker::DirectoryRepair> running = nullptr;
  };
  std::optional<Repair> repair_;
  SimNode node_;
};

using Machines = std::vector<std::unique_ptr<Machine>>;

}  // namespace queen::sim
