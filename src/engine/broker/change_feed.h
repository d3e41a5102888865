// Tells a reader that follows all queues of a tenant which of them have changed, so that it polls none.
//
// Apply adds to a feed once reads see an entry, and only then advances the feed's time. So a change is never
// missed: it is in the result of take(), or later than the time there. The cost of an entry follows its
// queues, and a feed holds a name only once, however seldom it is read.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "base/mutex.h"

namespace queen::machine {
struct Applied;
struct Entry;
}  // namespace queen::machine

namespace queen::broker {

// Thread-safe. It may outlive the broker.
class ChangeFeed {
 public:
  struct Changes {
    // Those with an append or other options, and those that were created or deleted. There may be others too.
    std::set<std::string> queues;
    // Of the written or deleted rows in the KV namespaces of sinks and connectors, except rows with a TTL.
    std::set<std::string> keys;
    std::int64_t through_us = 0;  // every change up to this log time has now been returned
  };

  // `on_change` runs on the apply thread, for the first change after each take(). It must not block.
  explicit ChangeFeed(std::function<void()> on_change) : on_change_(std::move(on_change)) {}
  Changes take();

 private:
  friend class ChangeFeeds;
  void add(std::set<std::string> Changes::* names, const std::string& name);

  const std::function<void()> on_change_;
  std::shared_ptr<const std::atomic<std::int64_t>> applied_us_;
  Mutex mutex_;
  Changes changes_ GUARDED_BY(mutex_);
};

// The feeds of one replica. Thread-safe.
class ChangeFeeds {
 public:
  // The feed has the changes from now on, until it is destroyed.
  std::shared_ptr<ChangeFeed> open(const std::string& tenant, std::function<void()> on_change);
  void add(const machine::Entry& entry, const machine::Applied& applied);

 private:
  void add_name(const std::string& tenant, std::set<std::string> ChangeFeed::Changes::* names,
                const std::string& name) REQUIRES(mutex_);

  const std::shared_ptr<std::atomic<std::int64_t>> applied_us_ =
      std::make_shared<std::atomic<std::int64_t>>();
  Mutex mutex_;
  std::multimap<std::string, std::weak_ptr<ChangeFeed>> by_tenant_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
