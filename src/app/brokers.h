// The brokers of a node, one for each Raft group, with their peer ports.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "app/settings.h"

namespace queen::app {

// Use it on one thread. After open(), all() and of_tenant() are thread-safe.
class Brokers {
 public:
  // The references outlive it.
  Brokers(const NodeSettings& settings, LogSink& log);
  ~Brokers();

  // Binds the peer ports, if there are any. Any error is fatal.
  Status listen();
  // Opens the groups in turn; see Broker::open(). Any error is fatal.
  Status open(disk::Disk& disk, Clock& clock, Random& random, const std::function<void(double)>& progress);

  // By group.
  std::vector<broker::Broker*> all() const;
  broker::Broker& of_tenant(std::string_view tenant) const;

  // Resigns in all groups at once, and then calls `done` on any thread. See Cluster::resign().
  void resign(const std::function<void()>& done);
  // See Broker.
  void drain();
  void stop();

 private:
  struct Group;
  struct Environment {
    disk::Disk& disk;
    Clock& clock;
    Random& random;
  };
  Status listen(std::size_t number);
  Status repair(std::size_t number, const broker::Settings& settings, Error refusal,
                const Environment& world);
  Logger logger(const Group& group, std::string target) const;

  const NodeSettings& settings_;
  LogSink& log_;
  std::vector<std::unique_ptr<Group>> groups_;
};

}  // namespace queen::app
