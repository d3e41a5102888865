#include "sim/history.h"

#include <algorithm>
#include <cerrno>
#include <memory>

#include "base/invariant.h"
#include "broker/health.h"
#include "sim/cluster/history.h"
#include "sim/offline_verify.h"
#include "sim/placement/history.h"
#include "sim/recovery/history.h"
#include "sim/runtime/backup.h"
#include "sim/runtime/sink_settings.h"
#include "sim/workloads/sink_monitor.h"

namespace queen::sim {
namespace {

constexpr std::uint64_t kStepsMax = 30'000'000;        // more indicates a livelock
constexpr std::int64_t kDrainUsMax = 300 * kSecondUs;  // time allowed to finish after the faults stop
constexpr int kBootsMax = 20;

class History {
 public:
  History(const HistoryPlan& plan, Trace::Keep keep)
      : plan_(plan),
        scheduler_(plan.seed ^ plan.salt << 48),
        trace_(scheduler_, keep),
        clock_(scheduler_, plan.drift_ppm) {
    if (plan_.encrypted) cipher_ = std::move(*crypto::PayloadCipher::from_hex(kEncryptionKey));
    plan_.node.cipher = cipher_.get();
    harness_.cipher = cipher_.get();
    harness_.seed = plan_.seed;
    network_.faults = plan_.network;
    bucket_.faults = plan_.bucket;
    bucket_.conditional_writes = Rng(plan_.seed, "conditional writes").chance(50);
    bucket_.draw_paging(plan_.seed);
    node_.sink_port().faults = plan_.sink_calls;
    node_.sink_port().page_rows_max = plan_.page_rows_max;
    scheduler_.set_stall_us_max(plan_.stall_us_max);
    std::stable_sort(plan_.faults.begin(), plan_.faults.end(),
                     [](const Fault& one, const Fault& other) { return one.at_us < other.at_us; });
  }

  Verdict run(std::size_t trace_lines);

 private:
  void make_workloads();
  void run_with_faults();
  void settle();
  void adopt_windows();
  void step_until(const std::function<bool()>& done, std::int64_t until_us);
  void supervise_node();
  void kill(PowerLoss loss);
  void verify_stopped_node(std::string_view when);
  bool boot();
  void change_sink_settings();
  void begin(const Fault& fault);
  void undo_after(std::int64_t us, std::function<void()> undo) {
    undo_.emplace(scheduler_.now_us() + us, std::move(undo));
  }
  void undo_due(std::int64_t now);
  void check();

  HistoryPlan plan_;
  Scheduler scheduler_;
  Trace trace_;
  SimClock clock_;
  SimClock outside_clock_{scheduler_, 0};
  SimExecutor network_lane_{scheduler_, outside_clock_, "network"};
  SimExecutor client_lane_{scheduler_, outside_clock_, "clients"};
  disk::RamDisk disk_;
  SimBucket bucket_;
  Network network_{scheduler_, network_lane_};
  SimNode node_{{scheduler_, network_lane_, disk_, bucket_, clock_, trace_}};
  MessageModel messages_{trace_};
  CursorModel cursors_{trace_};
  std::unique_ptr<crypto::PayloadCipher> cipher_;
  ClientContext clients_{scheduler_, network_, node_, client_lane_, trace_};
  Harness harness_{scheduler_, clients_, node_, bucket_,       trace_, messages_, cursors_,
                   0,          nullptr,  false, kNodeEndpoint, 0,      0};
  std::vector<std::unique_ptr<Workload>> workloads_;
  std::multimap<std::int64_t, std::function<void()>> undo_;
  PowerLoss loss_ = PowerLoss::clean;            // of the next power loss
  std::optional<std::uint64_t> boot_power_off_;  // disk changes until the next boot loses power
  std::int64_t boot_at_us_ = 0;
  std::optional<Backup> backup_;
  int failed_boots_ = 0;
  bool checked_ = false;
  bool faulty_ = true;  // injected faults may fail a boot
};

void History::begin(const Fault& fault) {
  trace_.note("fault", "{}", to_string(fault));
  switch (fault.kind) {
    case Fault::Kind::power_twice:
      boot_power_off_ = fault.count;
      [[fallthrough]];
    case Fault::Kind::power:
      loss_ = static_cast<PowerLoss>(fault.variant % kPowerLosses);
      disk_.power_off_after(fault.count);
      break;
    case Fault::Kind::stop:
      if (node_.up()) node_.stop();
      verify_stopped_node("after a stop");
      clients_.reset_connections(node_);
      boot_at_us_ = scheduler_.now_us() + 10 * kMsUs;
      break;
    case Fault::Kind::freeze:
      if (node_.up()) node_.process().freeze(fault.us);
      break;
    case Fault::Kind::sink_freeze:
      if (node_.up()) node_.freeze_sink(fault.variant, fault.us);
      break;
    case Fault::Kind::clock:
      clock_.jump_wall(fault.us);
      break;
    case Fault::Kind::disk_full:
      disk_.set_free_bytes(fault.count);
      undo_after(fault.us, [this] { disk_.set_free_bytes(std::nullopt); });
      break;
    case Fault::Kind::disk_error:
      disk_.fail(static_cast<disk::RamOp>(fault.variant), fault.count, Errc::unavailable, EIO);
      break;
    case Fault::Kind::short_write:
      if (fault.variant % 2 == 0) disk_.fail_half_written(fault.count, Errc::full, ENOSPC);
      if (fault.variant % 2 == 1) disk_.fail_half_written(fault.count, Errc::unavailable, EIO);
      break;
    case Fault::Kind::network:
      network_.faults = {50, kSecondUs, 20, 0, 10};
      undo_after(fault.us, [this] { network_.faults = plan_.network; });
      break;
    case Fault::Kind::disconnect:
      for (std::uint32_t end = 1; end <= harness_.last_endpoint; ++end)
        network_.disconnect(kNodeEndpoint, end);
      undo_after(fault.us, [this] { network_.heal(); });
      break;
    case Fault::Kind::backup:
      if (!plan_.lake.sink) break;
      backup_ = Backup{disk_.copy(), plan_.node, {}};
      network_lane_.post_after(fault.us, [this] { backup_->bucket_puts = bucket_.puts().size(); });
      break;
    case Fault::Kind::bucket:
      bucket_.faults = plan_.degraded_bucket;
      undo_after(fault.us, [this] { bucket_.faults = plan_.bucket; });
      break;
  }
}

void History::undo_due(std::int64_t now) {
  while (!undo_.empty() && undo_.begin()->first <= now) {
    const auto undo = std::move(undo_.begin()->second);
    undo_.erase(undo_.begin());
    undo();
  }
}

// An operator restarts the node with another format, codec, table, layout, alignment and prefix.
void History::change_sink_settings() {
  if (!plan_.node.sink || !plan_.node.sink->environment || node_.boots() == 0) return;
  if (plan_.node.sink->environment->maintenance) return;
  Rng& rng = scheduler_.rng();
  sink::UnitSettings& unit = *plan_.node.sink->environment;
  // The table changes at other restarts too, because adoption needs earlier Parquet windows.
  if (!rng.chance(30)) return draw_table(plan_.seed + node_.boots(), unit);
  unit.kind = rng.pick<lake::Kind>({{lake::Format::jsonl, lake::Codec::zstd},
                                    {lake::Format::jsonl, lake::Codec::none},
                                    {lake::Format::jsonl, lake::Codec::gzip},
                                    {lake::Format::parquet, lake::Codec::zstd},
                                    {lake::Format::parquet, lake::Codec::snappy}});
  draw_table(plan_.seed + node_.boots(), unit);
  unit.layout = rng.pick({sink::Layout::merged, sink::Layout::per_partition});
  if (unit.align != sink::Align::none) {
    unit.align = unit.align == sink::Align::day ? sink::Align::hour : sink::Align::day;
    harness_.alignment_changed = true;
  }
  // After the last restart the sink has nothing left to write.
  if (!checked_) harness_.sink_scenarios.settings_changed = 1;
  if (!checked_ && Rng(plan_.seed + node_.boots(), "prefix").chance(40)) {
    unit.prefix = harness_.later_prefixes.emplace_back(fmt::format("life-{}", node_.boots()));
    harness_.sink_scenarios.prefix_changed = 1;
  }
  trace_.note("sim", "sink settings: {}, {}, {}, {}", unit.prefix, lake::extension(unit.kind),
              sink::name_of(unit.layout), sink::name_of(unit.align));
}

bool History::boot() {
  change_sink_settings();
  const auto changes = std::exchange(boot_power_off_, std::nullopt);
  if (changes) disk_.power_off_after(*changes);
  const std::size_t failures = disk_.failures_left();
  const auto booted = node_.boot(plan_.node);
  if (booted) {
    failed_boots_ = 0;
    return true;
  }
  trace_.note("sim", "boot failed: {}", booted.error().what);
  // A boot may fail because of an injected fault, but never because of data that the node wrote.
  const bool failed = node_.powered_off() || disk_.failures_left() < failures;
  if (!failed && (!faulty_ || booted.error().code == Errc::corrupt))
    trace_.violate("an undamaged node boots", "{}", booted.error().what);
  if (++failed_boots_ > kBootsMax) trace_.violate("a node restarts", "{}", booted.error().what);
  return false;
}

void History::verify_stopped_node(std::string_view when) {
  if (plan_.node.lmdb && node_.home() != nullptr)
    expect_undamaged(trace_, disk_, *node_.home(), clock_, when);
}

void History::kill(PowerLoss loss) {
  node_.kill(loss);
  verify_stopped_node("after a loss of power");
  clients_.reset_connections(node_);
}

// Acts as a supervisor: boots the node when it is down and kills it when it stops accepting writes.
void History::supervise_node() {
  if (node_.powered_off()) {
    // Data that a killed process left unsynced is exposed to the next power loss.
    kill(std::exchange(loss_, loss_ == PowerLoss::none ? PowerLoss::arbitrary : loss_));
    boot_at_us_ = scheduler_.now_us() + scheduler_.rng().between(kMsUs, 300 * kMsUs);
  }
  if (node_.up() && scheduler_.steps() % 32 == 0) {
    if (const auto health = node_.broker().admin().health(); !health.stopped_cause.empty()) {
      trace_.note("sim", "the node takes no more writes: {}", health.stopped_cause);
      kill(scheduler_.rng().pick({PowerLoss::clean, PowerLoss::none}));
      boot_at_us_ = scheduler_.now_us() + scheduler_.rng().between(kMsUs, 300 * kMsUs);
    }
  }
  if (!node_.up() && scheduler_.now_us() >= boot_at_us_ && !boot())
    boot_at_us_ = scheduler_.now_us() + scheduler_.rng().between(kMsUs, 300 * kMsUs);
}

void History::step_until(const std::function<bool()>& done, std::int64_t until_us) {
  while (!done() && !trace_.failed() && scheduler_.now_us() < until_us) {
    supervise_node();
    if (scheduler_.steps() > kStepsMax)
      return trace_.violate("progress", "{} steps and no end", scheduler_.steps());
    // Faults and boots are not tasks. While the node is down, the next task may be a timeout in 10 s.
    if (!scheduler_.step(node_.up() ? until_us : std::min(until_us, boot_at_us_))) {
      if (node_.up()) return trace_.violate("progress", "nothing is left to run");
      scheduler_.pass(kMsUs);
    }
    undo_due(scheduler_.now_us());
  }
}

// Returns settings for a node that runs only tenant sinks.
sink::SinkSettings quick_sink_node() {
  sink::SinkSettings out;
  out.node.memory_bytes = 1ULL << 20;
  out.node.discovery_interval_us = 200 * kMsUs;
  out.node.safe_guard_us = 100 * kMsUs;
  out.node.lease_ttl_us = 3 * kSecondUs;
  out.node.checkpoint_every = 2;
  out.node.shutdown_grace_us = 5 * kSecondUs;
  return out;
}

// The lake workload drains last, because it waits for the messages that the others push.
void History::make_workloads() {
  if (!plan_.messages.queues.empty()) workloads_.push_back(make_messages(harness_, plan_.messages));
  make_state_workloads(harness_, plan_.state, workloads_);
  if (plan_.state.admin) plan_.node.broker.traces.retention_us = plan_.state.admin->trace_retention_us;
  if (plan_.tenants) {
    plan_.node.tenant_sinks = true;
    plan_.node.sink = quick_sink_node();
    workloads_.push_back(make_tenants(harness_, *plan_.tenants));
  }
  if (plan_.tenants || (plan_.lake.sink && !plan_.lake.sink->environment->maintenance))
    workloads_.push_back(make_sink_monitor(harness_));
  if (plan_.lake.sink) plan_.node.sink = round_trip_settings(trace_, *plan_.lake.sink, plan_.sink_mistake);
  if (plan_.postgres) workloads_.push_back(make_postgres(harness_, *plan_.postgres));
  if (plan_.mixed)
    workloads_.push_back(make_mixed(harness_, *plan_.mixed, plan_.node));
  else if (plan_.lake.sink && !plan_.postgres)
    workloads_.push_back(make_lake(harness_, plan_.lake));
}

void History::run_with_faults() {
  supervise_node();
  for (const auto& workload : workloads_) workload->start();
  for (const auto& fault : plan_.faults) {
    step_until([] { return false; }, std::min(fault.at_us, plan_.active_us));
    if (trace_.failed()) return;
    begin(fault);
  }
  step_until([] { return false; }, plan_.active_us);
}

// Stops the faults and waits for every workload to drain.
void History::settle() {
  faulty_ = false;
  if (disk_.changes_left()) {  // a scheduled power loss is still pending
    node_.kill(loss_);
    verify_stopped_node("after the last loss of power");
    boot_at_us_ = scheduler_.now_us();
  }
  boot_power_off_.reset();
  undo_due(INT64_MAX);
  disk_.clear_failures();
  network_.faults = {};
  bucket_.faults = {};
  node_.sink_port().faults = {};
  scheduler_.set_stall_us_max(0);
  harness_.quiet = true;
  trace_.note("sim", "quiet");
  const auto all_ended = [this] {
    return node_.up() &&
           std::all_of(workloads_.begin(), workloads_.end(), [](const auto& one) { return one->ended(); });
  };
  step_until(all_ended, scheduler_.now_us() + kDrainUsMax);
  if (!trace_.failed() && !all_ended()) trace_.violate("progress", "clients have not ended");
  for (const auto& workload : workloads_) {
    if (trace_.failed()) return;
    workload->drain();
    step_until(all_ended, scheduler_.now_us() + kDrainUsMax);
    if (!trace_.failed() && !all_ended()) trace_.violate("progress", "{} not drained", workload->name());
  }
}

// Turns the table of a Parquet lake on. Few of the restarts before this have enough windows to adopt.
void History::adopt_windows() {
  if (!plan_.node.sink || !plan_.node.sink->environment) return;
  sink::UnitSettings& unit = *plan_.node.sink->environment;
  if (unit.kind.format != lake::Format::parquet || unit.table != sink::TableFormat::none) return;
  unit.table = sink::TableFormat::iceberg;
  node_.stop();
  if (!node_.boot(plan_.node)) return trace_.violate("a node restarts", "with a table");
  Workload& lake = **std::ranges::find(workloads_, std::string_view("lake"), &Workload::name);
  lake.drain();
  step_until([&] { return lake.ended(); }, scheduler_.now_us() + kDrainUsMax);
  if (!trace_.failed() && !lake.ended()) trace_.violate("progress", "the table does not adopt the windows");
}

void History::check() {
  checked_ = true;
  messages_.check(node_);
  for (const auto& workload : workloads_) {
    if (trace_.failed()) return;
    workload->check();
  }
}

Verdict History::run(std::size_t trace_lines) {
  make_workloads();
  run_with_faults();
  if (!trace_.failed()) settle();
  if (!trace_.failed()) adopt_windows();
  if (!trace_.failed()) check();
  if (!trace_.failed()) {
    node_.stop();
    if (boot()) {
      trace_.note("sim", "final check");
      check();
    } else {
      trace_.violate("a node restarts", "after a graceful stop");
    }
  }
  if (backup_ && !trace_.failed()) {
    node_.stop();
    check_restored_backup(harness_, *backup_);
  }
  if (plan_.mixed && !trace_.failed()) {
    node_.stop();
    workloads_.back()->after_stop();
  }
  if (plan_.damage && !trace_.failed()) {
    node_.stop();
    verify_stopped_node("at the end");
    if (!trace_.failed()) check_damage(*plan_.damage, plan_.node, node_, messages_);
  }
  for (const auto& [path, bytes] : disk_.files()) scheduler_.mix(path + bytes);
  for (const auto& [key, bytes] : bucket_.objects()) scheduler_.mix(key + *bytes);
  Verdict verdict;
  verdict.digest = scheduler_.digest();
  verdict.rule = trace_.rule();
  verdict.what = trace_.what();
  if (trace_.keeps()) verdict.trace = trace_.tail(trace_lines);
  verdict.steps = scheduler_.steps();
  verdict.boots = node_.boots();
  verdict.messages = messages_.messages();
  verdict.calls = harness_.calls;
  verdict.responses = harness_.responses;
  verdict.sink_scenarios = harness_.sink_scenarios;
  verdict.control_counts = harness_.control_counts;
  verdict.mixed_counts = harness_.mixed_counts;
  verdict.virtual_us = scheduler_.now_us();
  return verdict;
}

}  // namespace

Verdict run_history(const HistoryPlan& plan, Trace::Keep keep, std::size_t trace_lines) {
  if (plan.recovery) return run_recovery_history(plan, keep, trace_lines);
  if (plan.placement) return run_placement_history(plan, keep, trace_lines);
  if (plan.cluster) return run_cluster_history(plan, keep, trace_lines);
  History history(plan, keep);
  return history.run(trace_lines);
}

}  // namespace queen::sim
