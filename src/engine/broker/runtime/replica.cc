// Constructs the parts of a replica, starts and stops them in order, and gives each request to its part.
#include <fmt/format.h>

#include <atomic>

#include "base/async/shared_threads.h"
#include "broker/backup/snapshot_source.h"
#include "broker/boot/boot.h"
#include "broker/broker.h"
#include "broker/change_feed.h"
#include "broker/cold/cold_lake.h"
#include "broker/consume/ack_flow.h"
#include "broker/consume/consumers.h"
#include "broker/consume/pop_flow.h"
#include "broker/jobs/filter_skipper.h"
#include "broker/jobs/jobs.h"
#include "broker/metrics/request_metrics.h"
#include "broker/pipeline/push_flow.h"
#include "broker/pipeline/stepped.h"
#include "broker/runtime/queries.h"
#include "query/browse/dead_letters.h"
#include "query/browse/traces.h"
#include "query/state/encryption_keys.h"
#include "query/state/topic_reads.h"
#include "query/stats/group_reads.h"
#include "query/stats/queue_reads.h"

namespace queen::broker {
namespace {

constexpr std::uint64_t kMapsWarnPct = 70;
// Log time (the clock that stamps entries) may be this far ahead of the wall clock without a warning, as
// after ordinary clock adjustments.
constexpr std::int64_t kClockLeadWarnUs = 1'000'000;

// The settings, storage and threads that Broker::open() prepares, and that the replica then owns.
struct ReplicaResources {
  Settings settings;
  std::unique_ptr<Pool> fsync_pool;
  OpenedStorage storage;
  ReplicaThreads threads;
  // The threads that the stages of the write pipeline share. Empty if Settings::executors is set.
  std::optional<SharedThreads> stages;
};

class Replica final : public Broker, WriteService, AdminService {
 public:
  Replica(ReplicaResources resources, disk::Disk& disk, Clock& clock, Random& random, const Logger& log)
      : owned_(std::move(resources)),
        context_{owned_.settings,
                 *owned_.storage.store,
                 *owned_.storage.checkpoint,
                 *owned_.storage.logs,
                 owned_.threads,
                 disk,
                 clock,
                 random,
                 log,
                 &lake_},
        pipeline_(context_,
                  {[this](std::span<const Pending> batch) { return pops_.wake_for(batch); },
                   {[this](const machine::Entry& entry) { before_apply(entry); },
                    [this](const machine::Entry& entry, const machine::Applied& applied) {
                      on_applied(entry, applied);
                    },
                    [this](std::span<const qlog::MessageToWrite> records) { pops_.on_appended(records); }},
                   [this](bool leading) { jobs_.runner().set_leading(leading); }}),
        metrics_({context_.store, disk, clock, *context_.threads.metrics, [this] { return gauges(); },
                  [this] { return pops_.parked(); }, [this] { return pipeline_.disk_limit().reached(); },
                  [this] { return jobs_.sample(); }},
                 context_.settings.directory, context_.settings.metrics, log),
        jobs_(context_, pipeline_,
              [this](machine::Command command) { return submit_counted(std::move(command)); }) {}
  // NOLINTNEXTLINE(bugprone-exception-escape): throws only when out of memory
  ~Replica() override { stop(); }

  void start(Executors& executors, Executors& stages) {
    pipeline_.start(owned_.storage, executors, stages);
    if (cluster() == nullptr) jobs_.runner().set_leading(true);
    jobs_.start(&metrics_);
    jobs().add("idle-consumers", Runs::on_every_node, scan_lane(), Pace::none, &Consumers::run, &consumers_);
    jobs().add("filters", Runs::on_the_leader, scan_lane(), Pace::normal, &FilterSkipper::run, &skipper_);
  }

  WriteService& writes() override { return *this; }
  QueryService& queries() override { return queries_; }
  AdminService& admin() override { return *this; }
  ClusterService* cluster() override { return pipeline_.cluster(); }

  void drain() override {
    draining_ = true;
    pops_.release_parked();
    queries_.wake_all();
    if (ClusterReplica* cluster = pipeline_.cluster()) cluster->router().drain();
  }
  bool draining() const override { return draining_; }

  void stop() override {
    if (stopped_.exchange(true)) return;
    pops_.release_parked();
    pipeline_.sequencer().replicator().wait_for_draining_peers();

    // Stop the jobs before admission closes, so that no job reports a failed command.
    jobs_.runner().stop();
    pipeline_.close_admission();
    jobs_.stop();
    context_.threads.search->stop();

    pipeline_.stop();
    metrics_.finish();
    pipeline_.close();
  }

  OutcomeTask submit(machine::Command command) override;
  Task<RequestResult<PushResponse>> push(machine::Command command) override {
    auto count = counts_.push(command);
    auto response = co_await push_in_slices(submitter_, reader_, command);
    count(response);
    co_return response;
  }
  Task<RequestResult<MergedResponse>> push_merged(machine::Command command) override {
    auto count = counts_.push(command);
    auto response = co_await push_at_once(submitter_, reader_, command);
    count.each_batch(response);
    co_return response;
  }
  Task<RequestResult<PopResponse>> pop(machine::Command command, bool wait, std::int64_t deadline_mono_us,
                                       PopClient client) override {
    command.deadline_mono_us = deadline_mono_us;
    auto count = counts_.pop(command);
    Consumers::Pop recorded(consumers_, command, std::move(client.consumer));
    auto response = co_await pops_.pop(command, wait, std::move(client));
    recorded.end(response ? response->parts : std::span<const PopPart>());
    count(response);
    co_return response;
  }
  void release(const std::string& tenant, const std::string& group, Uuid lease_id,
               const PopResponse& response) override {
    pops_.release(tenant, group, lease_id, response);
  }
  Task<RequestResult<GroupDeleted>> delete_group(std::string tenant, GroupDeletion deletion) override {
    return broker::delete_group(submitter_, std::move(tenant), std::move(deletion));
  }
  Options options() const override {
    return {context_.settings.entry_bytes_max, context_.settings.zstd_level};
  }

  query::QueuesResponse queues(const std::string& tenant, query::QueueDetail detail,
                               const query::QueueChoice& choice) override {
    return resources_.queues(tenant, detail, choice);
  }
  query::Resources& resources() override { return resources_; }
  query::Groups& groups() override { return groups_; }
  Consumers& consumers() override { return consumers_; }
  const query::DeadLetters& dead_letters() const override { return dead_letters_; }
  const query::Traces& traces() const override { return traces_; }
  std::vector<query::ReadFailure> read_failures(const std::string& tenant) const override {
    return submitter_.unreadable_queues().list(tenant);
  }
  const Metrics& metrics() const override { return metrics_; }
  Health health() override;
  HeldMemory& held_memory() override { return pipeline_.held_memory(); }
  Jobs& jobs() override { return jobs_.runner(); }
  Executor& scan_lane() override { return *context_.threads.retention; }
  SnapshotSource* snapshots() override { return &snapshots_; }
  void watch_kv(KvWatch watch) override {
    const MutexLock lock(kv_watches_mutex_);
    kv_watches_.push_back(std::move(watch));
  }
  ChangeFeeds* change_feeds() override { return &change_feeds_; }
  void post(UniqueFunction<void()> work) override { context_.threads.admin_readers->post(std::move(work)); }

 private:
  OutcomeTask ack(machine::Command command) {
    auto count = counts_.ack(command);
    auto result = co_await run_ack(submitter_, command);
    count(result);
    co_return result;
  }

  OutcomeTask submit_counted(machine::Command command) {
    auto result = co_await submitter_.run_once(std::move(command));
    if (result) counts_.other(*result);
    if ((result ? result->code : result.error().code) == ErrorCode::queue_full)
      metrics_.node().add(Op::queue_full, 1);
    co_return result;
  }

  // Returns the size limit of a Kafka transaction. Its commit makes two copies of it, which must fit in the
  // memory that is still free when the memory limit is reached.
  std::uint64_t transaction_bytes_max() const {
    const std::uint64_t memory = context_.settings.memory.limit_bytes;
    return std::min<std::uint64_t>(context_.settings.entry_bytes_max, memory > 0 ? memory / 16 : UINT64_MAX);
  }

  OutcomeTask produce(machine::Command command) {
    const std::string tenant = command.tenant;
    if (auto* body = std::get_if<machine::ProduceCommand>(&command.body))
      for (machine::ProduceBatch& batch : body->batches)
        if (batch.transactional) batch.push.batch_bytes_max = transaction_bytes_max();
    if (auto* body = std::get_if<machine::ProducerCommand>(&command.body)) {
      body->bytes_max = transaction_bytes_max();
      if (body->step == machine::ProducerCommand::Step::commit)
        if (const auto row = query::TopicReads(queries_.state(), tenant).transactor(body->transactional_id))
          body->commit_bytes = row->staged.bytes;
    }

    auto result = co_await submitter_.run_once(std::move(command));
    counts_.produced(tenant, result);
    co_return result;
  }

  OutcomeTask unblock_counted(machine::Command command) {
    auto result = co_await unblock(submitter_, command);
    if (failure_of(result) || !std::get<machine::UnblockOutcome>(result->body).dlq_id) co_return result;
    metrics_.of(command.tenant, std::get<machine::UnblockCommand>(command.body).queue)
        .add(Op::dead_letters, 1);
    co_return result;
  }

  OutcomeTask refuse_size(std::uint64_t bytes) const {
    co_return RequestError{ErrorCode::bad_request,
                           fmt::format("the request ({} bytes) exceeds QUEEN_RAFT_ENTRY_MAX_BYTES ({})",
                                       bytes, context_.settings.entry_bytes_max)};
  }

  void add_warnings(Health& out);

  ReplicaGauges gauges() {
    ReplicaGauges out = pipeline_.gauges();
    out.waiting_pops = pops_.waiting();
    return out;
  }

  void before_apply(const machine::Entry& entry) {
    counts_.entry(entry);
    jobs_.before_apply(entry);
    for (const machine::Effect& effect : entry.effects) {
      const auto* purge = std::get_if<machine::TenantPurge>(&effect);
      if (purge == nullptr) continue;
      held_memory().purge(purge->tenant);
      post([this, tenant = purge->tenant] { consumers_.purge(tenant); });
    }
  }

  template <class KvEffect>
  void tell_kv_watches(const KvEffect* effect) {
    if (effect == nullptr) return;

    const MutexLock lock(kv_watches_mutex_);
    for (const KvWatch& watch : kv_watches_)
      if (effect->ns == watch.ns && effect->key.starts_with(watch.prefix)) watch.changed(effect->tenant);
  }

  void on_applied(const machine::Entry& entry, const machine::Applied& applied) {
    jobs_.after_apply(applied);
    if (jobs().leading()) skipper_.after_apply(entry, applied);
    change_feeds_.add(entry, applied);
    for (const machine::Effect& effect : entry.effects) {
      tell_kv_watches(std::get_if<machine::KvPut>(&effect));
      tell_kv_watches(std::get_if<machine::KvDelete>(&effect));
    }

    for (const auto& [tenant, queue] : applied.queues) pops_.wake({tenant, queue});
    for (const auto& [tenant, queue, at] : applied.later) pops_.wake_at({tenant, queue}, at);

    // Skip the search for readers to wake if no fetch and no pop of a single partition is waiting. A reader
    // that starts to wait after this check reads the state that includes this entry, so it misses nothing.
    if (!pops_.has_pinned() && !queries_.has_waits()) return;
    const WakeUps wake_ups = wake_ups_of(context_.store.read(), entry.effects);
    pops_.wake_pinned({wake_ups.data(), wake_ups.size()});
    queries_.wake({wake_ups.data(), wake_ups.size()});
  }

  ReplicaResources owned_;
  const ReplicaContext context_;
  query::History history_{context_.store};
  ColdLake lake_{context_, history_};
  Mutex kv_watches_mutex_;
  std::vector<KvWatch> kv_watches_ GUARDED_BY(kv_watches_mutex_);
  ChangeFeeds change_feeds_;
  Pipeline pipeline_;
  Consumers consumers_{context_.store, pipeline_.held_memory(), context_.clock};
  ReplicaMetrics metrics_;
  const Submitter& submitter_ = pipeline_.submitter();
  RequestMetrics counts_{metrics_, context_.store, context_.clock};
  const query::Reader reader_{context_.store, context_.logs, context_.settings.cipher, &history_,
                              context_.settings.bounds.reads};
  Queries queries_{submitter_, reader_, history_};
  PopFlow pops_{submitter_, reader_, [this] { return pipeline_.log_time_offset_us(); }};
  FilterSkipper skipper_{submitter_, reader_};
  ReplicaJobs jobs_;
  query::QueueReads resources_{context_.store,
                               context_.logs,
                               context_.clock,
                               reader_,
                               {*context_.threads.search, jobs_.runner().pacer()}};
  query::GroupReads groups_{context_.store, context_.logs, context_.clock};
  query::DeadLetters dead_letters_{context_.store, context_.settings.cipher, &reader_};
  query::Traces traces_{context_.store};
  SnapshotSource snapshots_{context_, pipeline_};
  std::atomic<bool> stopped_{false}, draining_{false};
};

OutcomeTask Replica::submit(machine::Command command) {
  using namespace machine;
  const auto& body = command.body;
  if (holds_alternative<AckCommand>(body) || holds_alternative<TransactionCommand>(body))
    return ack(std::move(command));
  if (holds_alternative<ProduceCommand>(body) || holds_alternative<ProducerCommand>(body))
    return produce(std::move(command));
  if (holds_alternative<DeadLetterDeleteCommand>(body))
    return delete_dead_letters(submitter_, std::move(command));
  if (has_steps(command)) return run_steps(submitter_, std::move(command));
  if (holds_alternative<UnblockCommand>(body)) return unblock_counted(std::move(command));

  const std::uint64_t bytes = holds_alternative<PushCommand>(body) ? 0 : estimated_bytes(command);
  if (bytes > context_.settings.entry_bytes_max) return refuse_size(bytes);
  return submit_counted(std::move(command));
}

Health Replica::health() {
  const Sequencer& sequencer = pipeline_.sequencer();
  Health out;
  out.stopped_cause = sequencer.stopped_cause();
  out.ready = out.stopped_cause.empty();
  out.role = out.ready ? sequencer.replicator().role() : replica::Role::stopped;
  out.term = sequencer.replicator().term();
  out.applied = sequencer.applied().value;
  out.commit = sequencer.replicator().committed().value;

  out.claims = pops_.claims();
  out.recent_message_bytes = pops_.recent_bytes();
  out.expired_leases = pops_.expired_leases();
  out.damaged = context_.logs.damaged_files();
  out.apply_failure = sequencer.applier().failure();
  out.skipped = sequencer.applier().skipped();
  out.clock_lead_us = sequencer.clock_lead_us();
  if (owned_.stages) out.stage_cpu_us = owned_.stages->cpu_us();

  if (const ClusterReplica* cluster = pipeline_.cluster()) cluster->describe(out);
  add_warnings(out);
  return out;
}

void Replica::add_warnings(Health& out) {
  if (pipeline_.disk_limit().reached())
    out.warnings.emplace_back("disk", "disk usage of the data directory is above the high watermark");
  if (!out.damaged.empty())
    out.warnings.emplace_back(
        "damaged", fmt::format("log files with records that cannot be read and have not been repaired: {}",
                               out.damaged.size()));

  if (const MemoryLimit& memory = pipeline_.memory(); memory.reached())
    out.warnings.emplace_back("memory", memory.error_text());
  if (const std::int64_t stall_us = pipeline_.sequencer().applier().stall_us();
      stall_us >= Applier::kLongStallUs)
    out.warnings.emplace_back(
        "write_stall", fmt::format("writes have waited {} s for a checkpoint to free memory; check the "
                                   "disk, or raise the memory limit",
                                   stall_us / 1'000'000));

  if (const auto usage = context_.checkpoint.usage(); usage.nearly_full())
    out.warnings.emplace_back("map", fmt::format("the store's file uses {} of the {} bytes of its map",
                                                 usage.used_bytes, usage.map_bytes));
  const auto logs = context_.logs.stats();
  if (logs.maps * 100 > logs.maps_limit * kMapsWarnPct)
    out.warnings.emplace_back(
        "map", fmt::format("{} index files of the logs are mapped, and vm.max_map_count is {}", logs.maps,
                           logs.maps_limit));

  if (auto missing =
          query::EncryptionKeys(context_.settings.cipher, query::StateReads(context_.store)).missing())
    out.warnings.emplace_back("encryption_key", std::move(missing->error));
  jobs_.describe(out);
  if (out.clock_lead_us > kClockLeadWarnUs)
    out.warnings.emplace_back(
        "clock_lead",
        fmt::format("log time is {} ms ahead of the clock of this machine", out.clock_lead_us / 1000));
}

}  // namespace

Result<std::unique_ptr<Broker>> Broker::open(Settings settings, disk::Disk& disk, Clock& clock,
                                             Random& random, const Logger& log,
                                             const std::function<void(double)>& progress) {
  ThreadExecutors threads(clock);
  Executors& executors = settings.executors != nullptr ? *settings.executors : threads;
  auto pool = executors.pool("queen-fsync", static_cast<std::size_t>(settings.fsync_threads));
  auto storage = open_directory(settings, disk, *pool, clock, progress, log, &random);
  if (!storage) return std::move(storage).error();

  std::optional<SharedThreads> shared;
  Executors& stages = settings.executors != nullptr ? executors : shared.emplace("queen-pipe", clock);
  ReplicaResources resources{std::move(settings), std::move(pool), std::move(*storage),
                             ReplicaThreads(executors, stages), shared};
  auto opened = std::make_unique<Replica>(std::move(resources), disk, clock, random, log);
  opened->start(executors, stages);
  return std::unique_ptr<Broker>(std::move(opened));
}

}  // namespace queen::broker
