#include "app/brokers.h"

#include <atomic>

#include "broker/cluster/directory_repair.h"
#include "broker/cluster_service.h"

namespace queen::app {
namespace {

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

}  // namespace

// Each member outlives those after it.
struct Brokers::Group {
  std::unique_ptr<LogSink> log;  // null if there is only one group
  std::unique_ptr<peer::Transport> transport;
  std::unique_ptr<broker::Broker> broker;
};

Brokers::Brokers(const NodeSettings& settings, LogSink& log) : settings_(settings), log_(log) {
  const std::size_t count = settings.groups.tenants.count();
  for (std::size_t number = 0; number < count; ++number) {
    groups_.push_back(std::make_unique<Group>());
    if (count > 1) groups_.back()->log = std::make_unique<GroupLogSink>(log, number);
  }
}

Brokers::~Brokers() = default;

Logger Brokers::logger(const Group& group, std::string target) const {
  return {group.log ? *group.log : log_, std::move(target)};
}

Status Brokers::listen() {
  for (std::size_t number = 0; number < groups_.size(); ++number)
    if (auto done = listen(number); !done) return done;
  return {};
}

Status Brokers::listen(std::size_t number) {
  if (!settings_.transport) return {};
  Group& group = *groups_[number];
  group.transport.reset();
  auto transport = peer::listen_tcp(transport_of_group(*settings_.transport, settings_.groups, number),
                                    logger(group, "peer"));
  if (!transport) return std::move(transport).error();
  group.transport = std::move(*transport);
  return {};
}

// Returns `refusal` unless the other members have repaired the directory.
Status Brokers::repair(std::size_t number, const broker::Settings& settings, Error refusal,
                       const Environment& world) {
  ThreadExecutor executor("queen-repair", world.clock);
  auto repair = broker::DirectoryRepair::start(settings, world.disk, executor, world.random,
                                               logger(*groups_[number], "rsm"));
  if (!repair) return refusal;
  std::optional<Status> result;
  executor.run_until([&] { return (result = (*repair)->result()).has_value(); });
  repair->reset();
  if (*result) return listen(number);
  return Error{result->error().code, refusal.what + " (the repair failed: " + result->error().what + ")"};
}

// New pins are recorded once every group has found that no tenant with data leaves it.
Status Brokers::open(disk::Disk& disk, Clock& clock, Random& random,
                     const std::function<void(double)>& progress) {
  const broker::TenantGroups& tenants = settings_.groups.tenants;
  const auto before = broker::claim_groups(disk, settings_.broker.directory, tenants);
  if (!before) return before.error();
  for (std::size_t number = 0; number < groups_.size(); ++number) {
    Group& group = *groups_[number];
    broker::Settings settings = broker_of_group(settings_.broker, settings_.groups, number);
    settings.moved_tenants = broker::tenants_leaving(number, *before, tenants);
    const auto open = [&] {
      if (settings.raft) settings.raft->transport = group.transport.get();
      return broker::Broker::open(settings, disk, clock, random, logger(group, "rsm"), [&](double share) {
        progress((static_cast<double>(number) + share) / static_cast<double>(groups_.size()));
      });
    };
    auto opened = open();
    if (!opened && opened.error().code == Errc::corrupt) {
      if (auto repaired = repair(number, settings, opened.error(), {disk, clock, random}); !repaired)
        return repaired;
      opened = open();
    }
    if (!opened) return std::move(opened).error();
    group.broker = std::move(*opened);
  }
  return *before == tenants ? Status{}
                            : broker::save_tenant_groups(disk, settings_.broker.directory, tenants);
}

std::vector<broker::Broker*> Brokers::all() const {
  std::vector<broker::Broker*> brokers;
  brokers.reserve(groups_.size());
  for (const auto& group : groups_) brokers.push_back(group->broker.get());
  return brokers;
}

broker::Broker& Brokers::of_tenant(std::string_view tenant) const {
  return *groups_[settings_.groups.tenants.group_of(tenant)]->broker;
}

void Brokers::resign(const std::function<void()>& done) {
  if (!settings_.broker.raft) return done();
  const auto left = std::make_shared<std::atomic<std::size_t>>(groups_.size());
  for (const auto& group : groups_) {
    group->broker->cluster()->replication().resign([left, done] {
      if (--*left == 0) done();
    });
  }
}

void Brokers::drain() {
  for (const auto& group : groups_) group->broker->drain();
}

void Brokers::stop() {
  for (const auto& group : groups_) group->broker->stop();
}

}  // namespace queen::app
