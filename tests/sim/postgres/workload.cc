// Runs the application and the incidents of a plan. Then the connectors must catch up, with no other help
// than a resync after a gap that they have reported. At last they are deleted, and the queues are checked.
#include "sim/postgres/latest_rows.h"
#include "sim/postgres/migrator.h"
#include "sim/postgres/operator.h"
#include "sim/postgres/oracle.h"
#include "sim/postgres/source_session.h"
#include "sim/runtime/nonces.h"

namespace queen::sim {
namespace {

class PostgresWorkload final : public Workload {
 public:
  PostgresWorkload(Harness& harness, PostgresPlan plan) : harness_(harness), plan_(std::move(plan)) {
    seed_nonces(harness.seed);
  }
  ~PostgresWorkload() override { deployment_.kill_nodes(); }

  std::string_view name() const override { return "postgres"; }
  bool ended() const override { return tasks_.ended(); }
  void drain() override { tasks_.start(settle()); }

  void start() override {
    for (std::int64_t i = 0; i < plan_.writers; ++i) tasks_.start(application_.write());
    for (const Incident& incident : plan_.incidents) tasks_.start(cause(incident));
    tasks_.start(operate());
    if (plan_.sweep_race != PostgresPlan::SweepRace::none)
      target_.before_first_deletion = [this](pg::Link& link, pg::Key key) { return race_sweep(link, key); };
  }

  void check() override {
    const auto changes = pg::read_queue(harness_, harness_.node, pg::kChanges);
    const auto orders = pg::read_queue(harness_, harness_.node, pg::kOrders);
    if (!changes || !orders)
      return harness_.trace.violate("logs can be read", "those of the source are damaged");

    pg::check_changes(harness_, server_, ending_, *changes, lost_changes_);
    if (plan_.has_outbox) pg::check_outbox(harness_, server_, ending_, *orders);
    for (const postgres::SinkSettings& sink : plan_.sinks) {
      const bool is_cdc = sink.mode == postgres::SinkMode::cdc;
      pg::check_sink(harness_, target_.data.written[pg::sink_name(sink)], is_cdc ? *changes : *orders,
                     duties_of(sink));
      if (const std::string difference = replica_difference(sink); !difference.empty())
        harness_.trace.violate("a cdc sink ends with the table", "{}", difference);
    }
  }

 private:
  using Incident = PostgresPlan::Incident;
  static constexpr std::int64_t kTendUs = 100 * kMsUs;

  Task<void> sleep(std::int64_t us) const { return sleep_for(harness_.clients.lane, us); }
  std::int64_t now_us() const { return harness_.scheduler.now_us(); }

  Task<void> operate() {
    co_await operator_.create_queues();
    has_queues_ = true;
    while (!harness_.quiet) {
      co_await operator_.tend();
      if (is_broker_restored_) co_await operator_.continue_lakes();
      co_await sleep(kTendUs);
    }
  }

  // Incidents

  Task<void> cause(Incident incident) {
    co_await sleep(incident.at_us);
    harness_.trace.note("incident", "{} for {} us", name_of(incident.kind), incident.us);
    auto happening = incident.kind >= Incident::Kind::drop_slot ? cause_gap(incident) : disturb(incident);
    co_await std::move(happening);
  }

  Task<void> disturb(Incident incident) {
    using enum Incident::Kind;
    pg::Operator::Wanted& wanted = operator_.wanted;
    switch (incident.kind) {
      case crash_source:
        server_.crash();
        return after(incident.us, [this] { server_.host.end_outage(); });
      case crash_target:
        target_.host.begin_outage();
        return after(incident.us, [this] { target_.host.end_outage(); });
      case stall_stream:
        server_.stream_stalled_until_us = now_us() + incident.us;
        break;
      case stall_connectors:
        if (SimNode* leader = deployment_.leader())
          leader->process().lane(pg::kConnectorThread).frozen_until = now_us() + incident.us;
        break;
      case late_start:
        if (const auto reader = server_.reader()) reader->cut();
        server_.delays_next_start_us = incident.us;
        break;
      case fill_queues:
        wanted.max_size = 1 + incident.us % 5;
        return after(incident.us, [&wanted] { wanted.max_size = 0; });
      case seek_back:
        return operator_.seek_back();
      case restore_target:
        return restore_target_after(incident.us);
      case migrate:
        return migrator_.run(incident.migration);
      case disable:
        wanted.enabled = false;
        return after(incident.us, [&wanted] { wanted.enabled = true; });
      default:
        wanted.has_extras |= incident.kind == add_table;
        wanted.resync |= incident.kind == resync;
        wanted.resync_table |= incident.kind == resync_table;
        wanted.new_source |= incident.kind == recreate;
    }
    return sleep(0);
  }

  // The step waits long enough for the row's event to reach another worker.
  Task<void> race_sweep(pg::Link& link, pg::Key key) {
    harness_.trace.note("incident", "a race with the sweep of row {}", key);
    if (plan_.sweep_race == PostgresPlan::SweepRace::session_ends) co_return link.cut();

    application_.insert_now(key);
    co_await link.sleep(kSecondUs);
  }

  Task<void> after(std::int64_t us, std::function<void()> undo) const {
    co_await sleep(us);
    undo();
  }

  Task<void> cause_gap(Incident incident) {
    using enum Incident::Kind;
    if (incident.kind == restore_broker) co_return co_await restore_volume(incident.us);
    if (incident.kind == restore_source) co_return co_await restore_database(incident.us);

    operator_.expects_gap = true;
    if (incident.kind == drop_slot) server_.drop_slot();
    if (incident.kind == advance_slot) server_.advance_slot();
    if (incident.kind == invalidate_slot) server_.invalidate_slot();
  }

  // The application may write for a while before the source comes back, so that the WAL is as long as before.
  Task<void> restore_database(std::int64_t age_us) {
    pg::Data backup = server_.backup();
    co_await sleep(age_us);

    harness_.trace.note("incident", "the database is back at {:X}", backup.wal_end);
    harness_.mixed_counts.add(MixedEvent::database_restored);
    operator_.expects_gap = true;
    const pg::Lsn lost_end = server_.data().wal_end;
    server_.restore(std::move(backup));
    if (server_.host.rng.chance(70))
      while (server_.data().wal_end < lost_end) application_.write_now();
    co_await sleep(10 * kMsUs);
    server_.host.end_outage();
  }

  // A sink counts its commits only once an upgrade is complete, so it cannot tell that earlier ones are lost.
  bool has_counters(const pg::Target::Data& backup) const {
    return std::ranges::all_of(plan_.sinks, [&backup](const postgres::SinkSettings& sink) {
      return backup.counting.contains(pg::sink_name(sink));
    });
  }

  // Behind a pooler, the sinks' idle connections notice nothing.
  Task<void> restore_target_after(std::int64_t age_us) {
    pg::Target::Data backup = target_.backup();
    co_await sleep(age_us);
    if (operator_.has_met_upgrade && !has_counters(backup)) co_return;

    harness_.trace.note("incident", "the target is restored");
    harness_.mixed_counts.add(MixedEvent::target_restored);
    target_.restore(std::move(backup), /*cuts_links=*/target_.host.rng.chance(70));
  }

  // The node cannot tell a copy of its volume from the volume.
  Task<void> restore_volume(std::int64_t age_us) {
    SimNode& node = harness_.node;
    if (!has_queues_ || deployment_.leader() == nullptr) co_return;
    const std::unique_ptr<disk::RamDisk> copy = node.env().disk.copy();
    copy->end_process();
    co_await sleep(age_us);
    if (harness_.quiet) co_return;

    harness_.mixed_counts.add(MixedEvent::broker_restored);
    if (deployment_.leader() != nullptr)
      lost_changes_ = pg::read_queue(harness_, node, pg::kChanges).value_or(pg::QueueLog());
    operator_.expects_gap = is_broker_restored_ = true;
    node.replace_volume(*copy);
  }

  // The end

  // Tends the connectors until `pending` returns nothing.
  Task<void> await(std::string_view rule, std::function<std::string(SimNode& leader)> pending) {
    constexpr std::int64_t kPatienceUs = 90 * kSecondUs;  // a failed connector waits for up to 10 s
    for (const std::int64_t until_us = now_us() + kPatienceUs;; co_await sleep(kTendUs)) {
      std::string what = co_await operator_.tend();
      if (is_broker_restored_) co_await operator_.continue_lakes();
      if (!operator_.wanted.nothing) co_await operator_.redrive();
      SimNode* leader = deployment_.leader();
      if (what.empty()) what = leader != nullptr ? pending(*leader) : "a leader";

      if (what.empty()) co_return;
      if (now_us() > until_us) harness_.trace.violate(rule, "still waiting for {}", what);
    }
  }

  // Returns what the source has yet to do with the WAL before `position`; empty if nothing.
  std::string source_work(SimNode& leader, pg::Lsn position) const {
    for (const connector::ConnectorReport& report : deployment_.reports_of(leader))
      if (report.is_source && report.status.error) return "the end of: " + report.status.error->message;

    const auto stored = connector::find_connector(deployment_.engines, leader.broker(),
                                                  std::string(kDefaultTenant), pg::kSource);
    const auto pointer = pg::pointer_on(leader);
    if (!stored || !pointer || pointer->resyncs != stored->resyncs) return "the pointer";
    const auto& source = std::get<postgres::SourceSettings>(postgres::settings_of(stored->document).settings);
    if (pointer->tables.size() != source.tables.size()) return "the added table";
    for (const postgres::FollowedTable& table : pointer->tables) {
      if (table.copy) return "the copy of " + table.table;
      const auto& resyncs = stored->part_resyncs;
      if (resyncs.contains(table.table) && table.resyncs.value_or(0) != resyncs.at(table.table))
        return "the resync of " + table.table;
    }

    const std::optional<pg::Slot>& slot = server_.data().slot;
    if (!slot || server_.reader() == nullptr) return "the stream";
    return slot->confirmed < position ? fmt::format("the slot, at {:X} of {:X}", slot->confirmed, position)
                                      : "";
  }

  pg::SinkDuties duties_of(const postgres::SinkSettings& sink) const {
    return {.keeps_order = sink.mode == postgres::SinkMode::cdc || !plan_.has_poison,
            .log_is_complete = !is_broker_restored_,
            .writes_swept = !is_broker_restored_ && !plan_.has(Incident::Kind::restore_target)};
  }

  std::string replica_difference(const postgres::SinkSettings& sink) {
    if (sink.mode != postgres::SinkMode::cdc) return "";
    return pg::replica_difference(target_.data.tables[pg::sink_name(sink)], server_);
  }

  std::string sink_work(SimNode& leader) {
    for (const postgres::SinkSettings& sink : plan_.sinks) {
      const std::string name = pg::sink_name(sink);
      const auto log = pg::read_queue(harness_, leader, pg::queue_of(sink));
      std::string work = log ? pg::unwritten(target_.data.written[name], *log, duties_of(sink)) : "a repair";
      if (work.empty()) work = replica_difference(sink);
      if (!work.empty()) return fmt::format("{}: {}", name, work);
    }

    for (const connector::ConnectorReport& report : deployment_.reports_of(leader))
      if (report.status.error)
        return fmt::format("the end of {}: {}", report.name, report.status.error->message);
    return "";
  }

  Task<void> await_source(std::string_view rule, pg::Lsn position) {
    return await(rule, [this, position](SimNode& leader) { return source_work(leader, position); });
  }

  // Waits as a user would after a migration: until the status shows a later check, and no copy.
  Task<void> await_check() {
    const auto asked_us = std::make_shared<std::map<const SimNode*, std::int64_t>>();
    return await("a source checks its tables", [this, asked_us](SimNode& leader) -> std::string {
      const std::int64_t since_us = asked_us->try_emplace(&leader, leader.clock().wall_us()).first->second;
      for (const connector::ConnectorReport& report : deployment_.reports_of(leader)) {
        const postgres::Figures figures = postgres::figures_from(report.figures);
        if (report.is_source && figures.checked_us > since_us && !figures.copy) return source_work(leader, 0);
      }
      return "a check and its repairs";
    });
  }

  // A restored source cannot know of the events that its broker has lost, which consumers may have applied.
  // So the operator resyncs, unless a gap has made it do that already.
  Task<void> resync_after_restore() {
    const auto log = pg::read_queue(harness_, harness_.node, pg::kChanges).value_or(pg::QueueLog());
    for (const pg::TableId table : followed_tables())
      if (!pg::is_renewed(table, log, lost_changes_)) operator_.wanted.resync = true;
    return await_source("a source recovers", 0);
  }

  // Until an upgrade is complete, a source sends no marker, and its notes end with its session.
  Task<void> resync_after_upgrade() {
    using enum Incident::Kind;
    operator_.wanted.resync =
        operator_.expects_gap || plan_.has(migrate) || plan_.has(resync) || plan_.has(recreate);
    return await_source("a source recovers", 0);
  }

  // A source that has begun under the last release gets no latest table by default.
  Task<void> await_latest_table() {
    return await("a latest table ends with its table", [this](SimNode&) {
      return operator_.has_met_upgrade && !latest_.exists() ? "" : latest_.difference();
    });
  }

  Task<void> settle() {
    server_.host.faults = target_.host.faults = {};
    target_.rejects_poison = false;
    pg::Target::Data before_redrives = target_.backup();
    co_await await_source("a source recovers", 0);
    if (is_broker_restored_) co_await resync_after_restore();
    if (operator_.has_met_upgrade) co_await resync_after_upgrade();
    if (plan_.has(Incident::Kind::migrate)) co_await await_check();

    // The slot must pass new changes, and then WAL that has none.
    application_.write_now();
    co_await await_source("a source recovers", server_.data().wal_end);
    server_.write_elsewhere();
    co_await await_source("the slot's lag ends", server_.data().wal_end);
    note_ending();
    if (!plan_.lake_bucket.empty()) co_await await_latest_table();

    auto sinks = await("a sink recovers", [this](SimNode& leader) { return sink_work(leader); });
    co_await std::move(sinks);

    // Dead letters are redriven only now, so no incident can have lost their commits.
    if (plan_.has_poison && plan_.has(Incident::Kind::restore_target)) {
      target_.restore(std::move(before_redrives));
      auto again = await("a sink recovers", [this](SimNode& leader) { return sink_work(leader); });
      co_await std::move(again);
    }

    operator_.wanted.nothing = true;
    auto deletion = await("a connector can be deleted", [](SimNode&) { return std::string(); });
    co_await std::move(deletion);
    if (server_.data().slot || !server_.data().publication.empty() || pg::pointer_on(*deployment_.leader()))
      harness_.trace.violate("a deleted source leaves nothing", "its slot, publication or pointer is left");
  }

  std::set<pg::TableId> followed_tables() const {
    if (operator_.wanted.has_extras) return {pg::TableId::items, pg::TableId::extras};
    return {pg::TableId::items};
  }

  void note_ending() {
    ending_.epoch = pg::pointer_on(*deployment_.leader()).value().epoch;
    ending_.tables = followed_tables();
    ending_.fills_unchanged = plan_.source.fill_unchanged;

    // A restore of either side can take back a change of the catalog that the other side knows.
    if (is_broker_restored_ || !server_.abandoned().empty()) ending_.excused = ending_.tables;
    if (plan_.has(Incident::Kind::resync_table)) ending_.excused.insert(pg::TableId::items);
  }

  Harness& harness_;
  const PostgresPlan plan_;
  Tasks tasks_{harness_.clients.lane};
  pg::Ending ending_;
  pg::QueueLog lost_changes_;  // as they were before the restore of the broker
  bool has_queues_ = false, is_broker_restored_ = false;

  pg::Deployment deployment_{harness_, plan_};
  pg::Server& server_ = deployment_.source;
  pg::Target& target_ = deployment_.target;
  pg::Application application_{harness_, server_, plan_};
  pg::Migrator migrator_{harness_, server_, application_, plan_};
  pg::Operator operator_{deployment_, plan_};
  pg::LatestRows latest_{deployment_, plan_};
};

}  // namespace

std::unique_ptr<Workload> make_postgres(Harness& harness, PostgresPlan plan) {
  return std::make_unique<PostgresWorkload>(harness, std::move(plan));
}

}  // namespace queen::sim
