// Constructs the parts of a node, connects them, and starts and stops them in order.
#include <atomic>

#include "base/async/shared_threads.h"
#include "broker/boot.h"
#include "broker/broker.h"
#include "broker/node_admin.h"
#include "broker/node_queries.h"
#include "broker/node_writes.h"

namespace queen::broker {
namespace {

// What Broker::open() creates before the node.
struct NodeResources {
  Settings settings;
  std::unique_ptr<Pool> fsync_pool;
  OpenedStorage storage;
  NodeThreads threads;
};

class Node final : public Broker {
 public:
  Node(NodeResources resources, disk::Disk& disk, Clock& clock, Random& random, const Logger& log)
      : owned_(std::move(resources)),
        node_{owned_.settings,
              *owned_.storage.store,
              *owned_.storage.checkpoint,
              *owned_.storage.logs,
              owned_.threads,
              disk,
              clock,
              random,
              log},
        pipeline_(node_, {[this](std::span<const Pending> batch) { return writes_.pops().wake_for(batch); },
                          {[this](const machine::Entry& entry) { counts_.entry(entry); },
                           [this](const machine::Applied& applied) { on_applied(applied); }},
                          [this](bool leading) { on_leadership(leading); }}),
        metrics_({node_.store, disk, clock, *node_.threads.metrics, *node_.threads.timers,
                  [this] { return gauges(); }, [this] { return writes_.pops().parked(); },
                  [this] { return pipeline_.watermark().closed(); },
                  [this] { return make_state_scans(node_.store, node_.logs, node_.clock); },
                  [this] { return pipeline_.core().replicator().role() == replica::Role::leader; }},
                 node_.settings.directory, node_.settings.metrics, log),
        counts_(metrics_, node_.store, clock),
        queries_(node_, pipeline_.direct()),
        writes_(node_, pipeline_, queries_.reads(), counts_),
        leader_(node_, {counts_.counting(pipeline_.admitted()),
                        [this] { return !pipeline_.core().stopped_cause().empty(); },
                        [this] { return pipeline_.core().clock_lead_us(); }}),
        maintenance_(node_, pipeline_, [this] { return leader_.retention_warning(); }),
        admin_(node_,
               {pipeline_, queries_, queries_.reads(), writes_.pops(), leader_, maintenance_, metrics_}) {}
  ~Node() override { stop(); }

  void start(Executors& executors) {
    pipeline_.start(owned_.storage, executors);
    maintenance_.start();
    if (cluster() == nullptr) leader_.start();
    metrics_.start();
  }

  WriteService& writes() override { return writes_; }
  QueryService& queries() override { return queries_; }
  AdminService& admin() override { return admin_; }
  ClusterService* cluster() override { return pipeline_.cluster(); }

  void drain() override {
    draining_ = true;
    writes_.pops().release_parked();
    queries_.wake_all();
    if (ClusterNode* cluster = pipeline_.cluster()) cluster->router().drain();
  }
  bool draining() const override { return draining_; }

  void stop() override {
    if (stopped_.exchange(true)) return;
    writes_.pops().release_parked();
    pipeline_.core().replicator().wait_for_draining_peers();
    leader_.stop();
    pipeline_.close_admission();
    node_.threads.timers->stop();
    node_.threads.metrics->stop();
    maintenance_.stop();
    node_.threads.retention->stop();
    pipeline_.stop();
    metrics_.finish();
    pipeline_.close();
  }

 private:
  NodeGauges gauges() {
    NodeGauges out = pipeline_.gauges();
    out.waiting_pops = writes_.pops().waiting();
    return out;
  }

  void on_leadership(bool leading) {
    if (leading && !stopped_) return leader_.start();
    leader_.stop();
  }

  void on_applied(const machine::Applied& applied) {
    for (const auto& [tenant, queue] : applied.queues) {
      const QueueName name{tenant, queue};
      writes_.pops().wake(name);
      queries_.wake(name);
    }
    for (const auto& [tenant, queue, at] : applied.later) writes_.pops().wake_at({tenant, queue}, at);
    if (applied.timer_due) leader_.on_timer_scheduled(*applied.timer_due);
  }

  NodeResources owned_;
  const NodeContext node_;
  Pipeline pipeline_;
  NodeMetrics metrics_;
  RequestMetrics counts_;
  NodeQueries queries_;
  NodeWrites writes_;
  LeaderTasks leader_;
  Maintenance maintenance_;
  NodeAdmin admin_;
  std::atomic<bool> stopped_{false}, draining_{false};
};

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
  NodeResources resources{std::move(settings), std::move(pool), std::move(*storage),
                          NodeThreads(executors, stages)};
  auto node = std::make_unique<Node>(std::move(resources), disk, clock, random, log);
  node->start(executors);
  return std::unique_ptr<Broker>(std::move(node));
}

}  // namespace queen::broker
