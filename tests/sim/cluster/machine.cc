#include "sim/cluster/machine.h"

#include <cerrno>

namespace queen::sim {
namespace {

constexpr std::int64_t kRestartUsMax = 50 * kMsUs;

}  // namespace

Machine::Machine(World& world, NodeId id, NodePlan plan, std::int64_t drift_ppm)
    : world_(world),
      id_(id),
      plan_(std::move(plan)),
      clock_(world.scheduler, drift_ppm),
      node_({world.scheduler, world.network_lane, disk_, world.bucket, clock_, world.trace, this}) {
  if (plan_.weights != 0) plan_.weights += id.value;
  settings().self = id;
  settings().on_snapshot_staged = [this] { process_.exits = installs_snapshot_ = true; };
  settings().on_history_changed = [this] { process_.exits = true; };
}

void Machine::supervise() {
  if (full_until_us_ && now_us() >= *full_until_us_) {
    disk_.set_free_bytes(std::nullopt);
    full_until_us_.reset();
  }
  if (crash_ && (now_us() >= crash_by_us_ || disk_.power_is_off()))
    return kill(crash_->loss, crash_->down_us);
  if (repair_) {
    if (repair_->running->result()) end_repair();
    return;
  }
  if (!node_.up()) {
    if (!held_ && !unplugged_ && now_us() >= boot_at_us_) boot();
    return;
  }
  const bool drained = stop_down_us_ && node_.drained() && (guest == nullptr || guest->drained());
  if (process_.exits || drained) return finish_stop();
  if (guest != nullptr) guest->supervise();
}

Result<std::unique_ptr<SimHistories>> Machine::open_histories() {
  return SimHistories::open({.scheduler = world_.scheduler,
                             .peers = world_.peers,
                             .clock = clock_,
                             .disk = disk_,
                             .settings = settings(),
                             .log = *this,
                             .muted = [this] { return disk_.power_is_off(); }});
}

Status Machine::start_process() {
  auto histories = open_histories();
  if (!histories && histories.error().code == Errc::invalid && damage_ && !disk_.power_is_off()) {
    world_.trace.note("operator", "follows the advice: {}", histories.error().what);
    disk_.lose_file(fmt::format("{}/histories/g0.json", kDataDirectory));
    histories = open_histories();
  }
  if (!histories) return std::move(histories).error();
  histories_ = std::move(*histories);
  settings().histories = &histories_->store();

  transport_ =
      std::make_unique<SimTransport>(world_.peers, id_, [this] { return crash_ && disk_.power_is_off(); });
  settings().transport = transport_.get();
  return node_.boot(plan_);
}

void Machine::boot() {
  world_.trace.note("sim", "node {} starts", id_.value);
  const Status booted = start_process();
  if (!booted) {
    world_.trace.note("sim", "boot failed: {}", booted.error().what);
    // The node cannot tell a lost state file from a single node's directory, so it does not call that damage.
    const bool refused = booted.error().code == Errc::corrupt ||
                         booted.error().what.find("no raft/state.json") != std::string::npos;
    if (damage_ && refused && !disk_.power_is_off()) {
      if (begin_repair()) return;
      on_refusal();
    } else if (!disk_faulty_ && !disk_.power_is_off()) {
      world_.trace.violate("an undamaged node boots", "node {}: {}", id_.value, booted.error().what);
    }
    return on_exit(world_.scheduler.rng().between(kMsUs, kRestartUsMax));
  }
  installs_snapshot_ = false;
  if (damage_) world_.observer.on_data_lost(id_);
  world_.observer.watch(id_, node_);
  histories_->service().start();
  if (guest != nullptr) guest->start();
}

// Follows app::Brokers::open().
bool Machine::begin_repair() {
  Repair& repair =
      repair_.emplace(Repair{plan_.broker, std::make_unique<crash::DiskCheckpoints>(disk_),
                             SeededRandom(world_.scheduler.rng().next()),
                             std::make_unique<SimExecutor>(world_.scheduler, clock_, "queen-repair")});
  repair.settings.directory = plan_.directory;
  repair.settings.checkpoint_home = repair.checkpoints.get();
  auto started = broker::DirectoryRepair::start(repair.settings, disk_, *repair.executor, repair.random,
                                                Logger(*this, "rsm"));
  if (started) {
    repair.running = std::move(*started);
  } else {
    world_.trace.note("sim", "no repair: {}", started.error().what);
    repair_.reset();
  }
  return repair_.has_value();
}

void Machine::end_repair() {
  const Status result = *repair_->running->result();
  repair_.reset();
  if (result) {
    world_.counts.add(ClusterEvent::boot_repair);
  } else if (result.error().code == Errc::corrupt) {
    on_refusal();
  }
  on_exit(0);
}

// What the error tells the operator to do.
void Machine::on_refusal() {
  if (damage_ == Expendable::no || disk_faulty_ || crash_) return;
  world_.trace.note("operator", "wipes node {}", id_.value);
  world_.counts.add(ClusterEvent::refusal);
  replace_disk(disk::RamDisk());
}

void Machine::kill(PowerLoss loss, std::int64_t down_us) {
  world_.trace.note("sim", "node {} dies", id_.value);
  if (process_.receives_snapshot || installs_snapshot_) world_.counts.add(ClusterEvent::snapshot_crash);
  repair_.reset();
  disk_.power_off_after(0);
  if (histories_) histories_->stop();
  if (guest != nullptr) guest->end();
  node_.kill(loss);
  if (const auto then = std::exchange(crash_, std::nullopt)->then) then();
  on_exit(down_us);
}

void Machine::finish_stop() {
  world_.trace.note("sim", "node {} exits", id_.value);
  histories_->stop();
  if (guest != nullptr) guest->end();
  node_.finish_stop();
  on_exit(stop_down_us_.value_or(world_.scheduler.rng().between(kMsUs, kRestartUsMax)));
}

void Machine::on_exit(std::int64_t down_us) {
  // A read that waits for the bucket ends with the process.
  if (node_.open_calls() != 0 && !node_.reads_lake())
    world_.trace.violate("callbacks run once", "node {} has stopped without running {}", id_.value,
                         node_.open_calls());
  transport_.reset();
  histories_.reset();
  settings().histories = nullptr;
  process_ = {};
  stop_down_us_.reset();
  disk_faulty_ = full_until_us_ || disk_.failures_left() > 0;
  boot_at_us_ = now_us() + down_us;
  world_.network_lane.post_at(boot_at_us_, [] {});  // time passes only while a task is pending
  world_.on_exit(node_);
}

void Machine::crash(const Crash& crash) {
  if (crash_) return;
  crash_ = crash;
  crash_by_us_ = now_us() + crash.within_us;
  disk_.power_off_after(crash.changes);
}

void Machine::stop(std::int64_t down_us) {
  if (!*node_.alive() || stop_down_us_) return;
  world_.trace.note("sim", "node {} is asked to stop", id_.value);
  stop_down_us_ = down_us;
  if (guest != nullptr) guest->begin_stop();
  node_.begin_stop();
}

void Machine::pause(std::int64_t us) {
  if (!node_.up()) return;
  node_.process().freeze(us);
  node_.freeze_sink(0, us);
  transport_->freeze(us);
  histories_->freeze(us);
  if (guest != nullptr) guest->pause(us);
}

void Machine::stall(std::string_view thread, std::int64_t us) {
  if (!node_.up()) return;
  if (thread == SimHistories::kThread) return histories_->freeze(us);
  node_.process().lane(thread).frozen_until = now_us() + us;
}

void Machine::fill_disk(std::uint64_t free_bytes, std::int64_t us) {
  disk_.set_free_bytes(free_bytes);
  full_until_us_ = now_us() + us;
  disk_faulty_ = true;
}

void Machine::fail_disk(disk::RamOp op, std::uint64_t nth) {
  disk_.fail(op, nth, Errc::unavailable, EIO);
  disk_faulty_ = true;
}

// The Raft thread blocks only once it saves its state, which a separate `stall` covers.
void Machine::hang_disk(std::int64_t us) {
  for (const char* thread : {"queen-writer", "queen-syncer", "queen-ckpt", "queen-raft-read",
                             "queen-snapshot", "queen-compact", "queen-dedup", "queen-metrics"})
    stall(thread, us);
}

void Machine::heal() {
  disk_.clear_failures();
  if (full_until_us_) full_until_us_ = now_us();
  if (crash_) crash_->down_us = crash_by_us_ = 0;
  if (stop_down_us_) stop_down_us_ = 0;
  boot_at_us_ = 0;
  pause(0);
}

void Machine::replace_disk(const disk::RamDisk& contents) {
  disk_ = *contents.copy();
  disk_.end_process();
  world_.observer.on_data_lost(id_);
  installs_snapshot_ = false;
}

std::optional<broker::Health> Machine::health() {
  if (!*node_.alive() || crash_ || stop_down_us_ || process_.exits) return std::nullopt;
  return node_.broker().admin().health();
}

replica::HistoryService* Machine::history_service() {
  const bool running = *node_.alive() && !disk_.power_is_off() && !stop_down_us_ && !process_.exits;
  return running ? &histories_->service() : nullptr;
}

void Machine::write(LogLevel level, std::string_view target, std::string_view event,
                    std::span<const LogField> fields) {
  if (disk_.power_is_off()) return;
  TraceLog(world_.trace)
      .write(level, world_.trace.keeps() ? fmt::format("{} {}", id_.value, target) : "", event, fields);
  note_event(event, fields);
  world_.on_log(*this, event);
}

void Machine::note_event(std::string_view event, std::span<const LogField> fields) {
  const auto reason = [&] { return fields.empty() ? "" : fields.back().text; };
  if (event == "log_truncated") world_.counts.add(ClusterEvent::truncation);
  if (event == "reclaimed") world_.counts.add(ClusterEvent::reclamation);
  if (event == "leadership_transfer") world_.counts.add(ClusterEvent::transfer);
  if (event == "snapshot_installed") world_.counts.add(ClusterEvent::snapshot);
  if (event == "snapshot_download") process_.receives_snapshot = true;
  if (event == "snapshot_download_failed" || event == "snapshot_installed")
    process_.receives_snapshot = false;
  if (event == "member_readmitted") world_.counts.add(ClusterEvent::lost_directory);
  if (event == "log_cut") world_.counts.add(ClusterEvent::cut);
  if (event == "log_repaired") world_.counts.add(ClusterEvent::repair);
  if (event == "log_tail_repaired") world_.counts.add(ClusterEvent::tail_repair);
  if (event == "data_discard") world_.observer.on_data_lost(id_);
  if (event == "data_discarded") world_.counts.add(ClusterEvent::discard);
  if (!damage_ && (event == "log_unreadable" || event == "record_damaged" || event == "scrub_found_damage"))
    world_.trace.violate("logs can be read", "node {}: {}: {}", id_.value, event, reason());
  if (event != "node_stopped") return;
  const bool awaits_choice = reason().starts_with("two_histories") || reason().starts_with("other_cluster");
  if (awaits_choice && world_.peers.histories_may_differ) return;
  process_.exits = true;
  if (reason().find("contradicts") != std::string::npos)
    world_.trace.violate("committed entries stay", "node {}: {}", id_.value, reason());
  if (!disk_faulty_ && !damage_)
    world_.trace.violate("only a disk fault stops a node", "node {}: {}", id_.value, reason());
}

}  // namespace queen::sim
