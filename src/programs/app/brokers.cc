#include "app/brokers.h"

#include <fmt/format.h>

#include <filesystem>
#include <future>

#include "app/boot_remedy.h"
#include "app/join.h"
#include "base/time_units.h"
#include "broker/boot/unused_directory.h"
#include "broker/cluster/directory_repair.h"
#include "broker/cluster_service.h"

namespace queen::app {
namespace {

bool is_data_directory(disk::Disk& disk, const std::filesystem::path& path) {
  return disk.exists(path / "qlog").value_or(false) || disk.exists(path / "groups.json").value_or(false);
}

// The default data directory is `raft` in a volume, and the two are easily confused, as in a restore. A node
// must not then start empty beside its data.
Status check_data_is_not_nearby(disk::Disk& disk, const std::string& directory) {
  const std::filesystem::path own = (std::filesystem::path(directory) / "").parent_path();
  if (is_data_directory(disk, own)) return {};

  const bool is_in_volume = own.filename() == "raft" && is_data_directory(disk, own.parent_path());
  if (!is_in_volume && !is_data_directory(disk, own / "raft")) return {};
  const std::string found = is_in_volume ? own.parent_path() : own / "raft";
  return Error{
      Errc::invalid,
      fmt::format("the data directory {} is empty, but {} has the data of a node; set QUEEN_RAFT_DIR to "
                  "that, or to an unrelated directory to start empty",
                  directory, found)};
}

// Adds the number of a Raft group to every line.
class GroupLogSink final : public LogSink {
 public:
  GroupLogSink(LogSink& under, std::size_t group) : under_(under), group_(group) {}
  bool enabled(LogLevel level, std::string_view target) const override {
    return under_.enabled(level, target);
  }
  void write(LogLevel level, std::string_view target, std::string_view event,
             std::span<const LogField> fields) override {
    std::vector<LogField> all{LogField("raft_group", group_)};
    all.insert(all.end(), fields.begin(), fields.end());
    under_.write(level, target, event, all);
  }

 private:
  LogSink& under_;
  const std::size_t group_;
};

// Longer than any request, the hand-over of ephemeral queues and the sink's grace period together.
constexpr std::int64_t kReleaseUs = 5 * kMinuteUs;

// Waits until `begin` has called its argument.
Task<void> called_back(std::function<void(UniqueFunction<void()>)> begin) {
  co_await completion<void>([&begin](Completer<void> done) { begin(std::move(done)); });
}

}  // namespace

// Each member outlives those after it.
struct Brokers::Group {
  void stop() const {
    if (broker) broker->stop();
    for (const auto& executor : executors) executor->stop();
  }
  void detach() {
    while (!attachments.empty()) attachments.pop_back();
  }

  std::unique_ptr<LogSink> log;  // null if there is only one group
  std::unique_ptr<peer::Transport> transport;
  std::vector<std::unique_ptr<Executor>> executors;
  std::unique_ptr<broker::Broker> broker;  // null unless it is open
  std::vector<std::unique_ptr<broker::Attachment>> attachments;
  bool was_open = false;
};

Brokers::Brokers(NodeSettings& settings, disk::Disk& disk, Clock& clock, Random& random, LogSink& log)
    : settings_(settings),
      disk_(disk),
      clock_(clock),
      random_(random),
      log_(log),
      groups_(settings.groups.tenants.count()) {
  for (std::size_t number = 0; number < groups_.size() && groups_.size() > 1; ++number)
    groups_[number].log = std::make_unique<GroupLogSink>(log, number);
}

Brokers::~Brokers() {
  stop();
  groups_.resize(fixed_groups());
  agent_.reset();
}

Logger Brokers::logger(std::size_t number, std::string target) const {
  return {groups_[number].log ? *groups_[number].log : log_, std::move(target)};
}

Status Brokers::listen() {
  if (!settings_.transport) return {};
  peer::TcpSettings tcp = *settings_.transport;
  tcp.shared_settings = settings_.groups.tenants.fingerprint();
  auto port = peer::listen_tcp(std::move(tcp), Logger(log_, "peer"));
  if (!port) return std::move(port).error();
  port_ = std::move(*port);

  for (std::size_t number = 0; number < fixed_groups(); ++number)
    if (auto done = listen(number); !done) return done;
  if (!settings_.placement) return {};
  auto transport = port_->open(peer::kRelayLane, Logger(log_, "relay"));
  if (!transport) return std::move(transport).error();
  relay_transport_ = std::move(*transport);
  return {};
}

// Gives a group a new transport, because one that was stopped cannot be started again.
Status Brokers::listen(std::size_t number) {
  if (!port_) return {};
  Group& group = groups_[number];
  group.transport.reset();
  auto transport = port_->open(static_cast<peer::Lane>(number), logger(number, "peer"));
  if (!transport) return std::move(transport).error();
  group.transport = std::move(*transport);
  return {};
}

// Returns `refusal` unless the other members have repaired the directory.
Status Brokers::repair(std::size_t number, const broker::Settings& settings, Error refusal) {
  ThreadExecutor executor("queen-repair", clock_);
  auto repair = broker::DirectoryRepair::start(settings, disk_, executor, random_, logger(number, "rsm"));
  if (!repair) return refusal;
  std::optional<Status> result;
  executor.run_until([&] { return (result = (*repair)->result()).has_value(); });
  repair->reset();
  if (*result) return listen(number);
  return Error{result->error().code, refusal.what + " (the repair failed: " + result->error().what + ")"};
}

Status Brokers::open_group(std::size_t number, broker::Settings settings,
                           const std::function<void(double)>& progress) {
  Group& group = groups_[number];
  const auto attempt = [&] {
    if (settings.raft) settings.raft->transport = group.transport.get();
    return broker::Broker::open(settings, disk_, clock_, random_, logger(number, "rsm"), progress);
  };
  auto opened = attempt();
  if (!opened && opened.error().code == Errc::corrupt) {
    if (auto repaired = repair(number, settings, opened.error()); !repaired) return repaired;
    opened = attempt();
  }
  if (!opened) return std::move(opened).error();
  group.broker = std::move(*opened);
  group.was_open = true;
  return {};
}

Status Brokers::open(const std::function<void(double)>& progress) {
  if (auto checked = check_data_is_not_nearby(disk_, settings_.broker.directory); !checked) return checked;

  Status opened = set_up_histories();
  if (opened) opened = open_fixed_groups(progress);
  if (opened) return {};

  const bool replaceable = reports_damage(opened.error()) && is_replaceable();
  return with_boot_remedy(std::move(opened).error(), settings_.broker, Replaceable{replaceable});
}

Status Brokers::set_up_histories() {
  if (!settings_.broker.raft) return {};
  const Logger log(log_, "raft");
  auto store = replica::HistoryStore::open(disk_, settings_.broker.directory, groups_.size(), random_, log);
  if (!store) return std::move(store).error();
  histories_ = std::move(*store);
  settings_.broker.raft->histories = histories_.get();

  if (port_) {
    auto transport = port_->open(peer::kNodeLane, Logger(log_, "peer"));
    if (!transport) return std::move(transport).error();
    history_transport_ = std::move(*transport);
  }
  history_executor_ = std::make_unique<ThreadExecutor>("queen-history", clock_);
  history_service_ = replica::HistoryService::make({.settings = *settings_.broker.raft,
                                                    .store = *histories_,
                                                    .transport = history_transport_.get(),
                                                    .executor = *history_executor_,
                                                    .random = random_,
                                                    .log = log});
  return {};
}

// Asks the other nodes whether they have all that this node's directory holds. They may still be electing
// leaders in place of this node, so it asks for a few election timeouts.
bool Brokers::is_replaceable() {
  if (!port_ || !history_service_) return false;
  for (const Group& group : groups_) group.stop();

  std::set<std::size_t> with_files;
  for (std::size_t number = 0; number < groups_.size(); ++number)
    if (disk_.exists(settings_.groups.tenants.directory_of(settings_.broker.directory, number))
            .value_or(true))
      with_files.insert(number);

  const replica::RaftSettings& raft = *settings_.broker.raft;
  const std::int64_t deadline_us = clock_.mono_us() + 4 * raft.election_us;
  while (true) {
    std::promise<Result<replica::Survey>> promise;
    auto surveyed = promise.get_future();
    queen::start(history_service_->survey(), [promise = std::move(promise)](auto survey) mutable {
      promise.set_value(std::move(survey));
    });

    const Result<replica::Survey> survey = surveyed.get();
    if (survey && replica::is_replaceable(*survey, raft.self, with_files)) return true;
    if (!survey || survey->nodes.size() == 1 || clock_.mono_us() >= deadline_us) return false;
    std::this_thread::sleep_for(std::chrono::microseconds(raft.heartbeat_us));
  }
}

// New pins are recorded once every group has found that no tenant with data leaves it.
Status Brokers::open_fixed_groups(const std::function<void(double)>& progress) {
  const broker::TenantGroups& tenants = settings_.groups.tenants;
  const std::string& directory = settings_.broker.directory;
  if (auto cleared = broker::clear_if_unused(disk_, settings_.broker, tenants, Logger(log_, "raft"));
      !cleared)
    return cleared;
  const auto before = broker::claim_groups(disk_, directory, tenants);
  if (!before) return before.error();
  for (std::size_t number = 0; number < fixed_groups(); ++number) {
    broker::Settings settings = broker_of_group(settings_.broker, settings_.groups, number);
    settings.moved_tenants = broker::tenants_leaving(number, *before, tenants);
    auto opened = open_group(number, std::move(settings), [&](double share) {
      progress((static_cast<double>(number) + share) / static_cast<double>(fixed_groups()));
    });
    if (!opened && histories_ && reports_damage(opened.error())) histories_->on_not_opened(number);
    if (!opened) return opened;
    replicas_.publish(number, *groups_[number].broker);
  }
  if (settings_.placement) set_up_placement();
  return *before == tenants ? Status{} : broker::save_tenant_groups(disk_, directory, tenants);
}

void Brokers::set_up_placement() {
  agent_executor_ = std::make_unique<ThreadExecutor>("queen-placement", clock_);
  agent_ = placement::Agent::make({*settings_.placement, settings_.groups.tenants, settings_.broker, first(),
                                   *this, disk_, *agent_executor_, random_, Logger(log_, "placement")});
  relay_timers_ = std::make_unique<ThreadExecutor>("queen-relay", clock_);
  relay_ = placement::Relay::make(
      {[this] { return agent_->view(); }, *relay_transport_, *relay_timers_, random_, Logger(log_, "relay")});
}

void Brokers::add_service(Service service, std::string thread) {
  services_.push_back({std::move(service), std::move(thread)});
  for (std::size_t number = 0; number < fixed_groups(); ++number) attach(number, services_.back());
}

void Brokers::attach(std::size_t number, const AddedService& service) {
  Group& group = groups_[number];
  Executor* executor = nullptr;
  if (!service.thread.empty())
    executor = group.executors.emplace_back(std::make_unique<ThreadExecutor>(service.thread, clock_)).get();
  if (auto attachment = service.attach(number, *group.broker, executor))
    group.attachments.push_back(std::move(attachment));
}

void Brokers::start(std::function<void()> restart) {
  restart_ = std::move(restart);
  if (agent_) agent_->start();
  if (history_service_) history_service_->start();
  if (port_) serve_joiners();
}

void Brokers::serve_joiners() {
  std::vector<replica::Cluster*> clusters;
  clusters.reserve(fixed_groups());
  for (std::size_t number = 0; number < fixed_groups(); ++number)
    clusters.push_back(&groups_[number].broker->cluster()->replication());

  port_->serve_guests(
      [this, clusters](bool from_loopback, Bytes request, UniqueFunction<void(Bytes)> respond) {
        queen::start(
            respond_to_joiner(settings_, clusters, *history_executor_, from_loopback, std::move(request)),
            std::move(respond));
      });
}

// After freeze(), the caller is destroyed instead.
Task<void> Brokers::move_to_worker() {
  co_await resume_on(workers_);
  if (frozen_) co_await completion<void>([](Completer<void>) {});
}

Task<Result<broker::Broker*>> Brokers::open(std::size_t number,
                                            std::function<void(broker::Settings&)> adapt) {
  co_await move_to_worker();
  broker::Settings settings = broker_of_group(settings_.broker, settings_.groups, number);
  // This is meant for the files that the node had when it started.
  if (groups_[number].was_open) settings.raft->apply_skip.clear();
  adapt(settings);
  Status opened = listen(number);
  if (opened) opened = open_group(number, settings, nullptr);
  if (opened) co_return groups_[number].broker.get();
  groups_[number].transport.reset();
  if (!reports_damage(opened.error())) co_return opened.error();

  const auto survey = co_await history_service_->survey();
  const bool replaceable = survey && replica::is_replaceable(*survey, settings.raft->self, number);
  co_return with_boot_remedy(opened.error(), settings, Replaceable{replaceable});
}

Task<void> Brokers::serve(std::size_t number) {
  co_await move_to_worker();
  replicas_.publish(number, *groups_[number].broker);
  for (const AddedService& service : services_) attach(number, service);
}

// The broker stays published until the modules have finished, because their requests look it up.
Task<void> Brokers::release(std::size_t number) {
  co_await move_to_worker();
  const auto waiting = std::make_shared<bool>();
  agent_executor_->post_after(kReleaseUs, [this, number, watched = std::weak_ptr(waiting)] {
    if (watched.expired()) return;
    logger(number, "placement")
        .error("replica_not_released", {{"reason", "it is still in use, so the process exits"}});
    restart_();
  });
  std::vector<Task<void>> releases;
  for (const auto& attachment : groups_[number].attachments)
    releases.push_back(called_back(std::bind_front(&broker::Attachment::release, attachment.get())));
  groups_[number].broker->drain();
  co_await when_all(std::move(releases));
  co_await completion<void>([&](Completer<void> done) { replicas_.withdraw(number, std::move(done)); });
}

Task<void> Brokers::close(std::size_t number) {
  co_await move_to_worker();
  Group& group = groups_[number];
  group.stop();
  group.detach();
  group.broker.reset();
  group.executors.clear();
  group.transport.reset();
}

void Brokers::freeze() {
  if (frozen_.exchange(true)) return;
  if (agent_) agent_->prepare_to_stop();
  workers_.stop();
}

void Brokers::resign(UniqueFunction<void()> done) {
  std::vector<Task<void>> resignations;
  for (const Group& group : groups_)
    if (group.broker && group.broker->cluster() != nullptr)
      resignations.push_back(
          called_back(std::bind_front(&replica::Cluster::resign, &group.broker->cluster()->replication())));
  queen::start(when_all(std::move(resignations)), std::move(done));
}

void Brokers::drain() {
  for (const Group& group : groups_)
    if (group.broker) group.broker->drain();
}

void Brokers::stop_history_service() {
  if (port_) port_->serve_guests(nullptr);
  if (history_transport_) history_transport_->stop();
  if (history_executor_) history_executor_->stop();
}

void Brokers::stop() {
  freeze();
  stop_history_service();
  if (agent_) {
    relay_->stop();
    relay_timers_->stop();
    agent_executor_->stop();
  }
  for (const Group& group : groups_) group.stop();
  for (Group& group : groups_) group.detach();
}

}  // namespace queen::app
