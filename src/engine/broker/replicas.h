// The replicas that a node serves, by Raft group. With placement they come and go while the node runs.
#pragma once

#include <memory>
#include <vector>

#include "base/mutex.h"
#include "base/unique_function.h"
#include "broker/tenant_groups.h"

namespace queen::broker {

class Broker;

// Holds one T, such as a Broker, for each Raft group that this node serves, and tells the owner of a
// withdrawn T when nothing uses it any more. Keep a returned pointer only for the length of a request,
// because the replica cannot close meanwhile. Group 0 is never withdrawn. Thread-safe.
template <class T>
class ByGroup {
 public:
  explicit ByGroup(TenantGroups tenants = TenantGroups())
      : tenants_(std::move(tenants)), slots_(tenants_.count()) {}

  const TenantGroups& tenants() const { return tenants_; }
  // find() and of_tenant() return null if this node does not serve the Raft group, which is possible only if
  // groups are placed on subsets of the nodes.
  std::shared_ptr<T> find(std::size_t group) const {
    const SharedLock lock(mutex_);
    const std::shared_ptr<Slot>& slot = slots_.at(group);
    return slot ? std::shared_ptr<T>(slot, &slot->value) : nullptr;
  }
  std::shared_ptr<T> of_tenant(std::string_view tenant) const { return find(tenants_.group_of(tenant)); }
  // Returns one pointer for each Raft group, which is null if this node does not serve the group.
  std::vector<std::shared_ptr<T>> all() const {
    std::vector<std::shared_ptr<T>> out(tenants_.count());
    for (std::size_t group = 0; group < out.size(); ++group) out[group] = find(group);
    return out;
  }

  // Makes find() return `value` for the Raft group. The caller keeps `value` alive for as long as it is used.
  void publish(std::size_t group, T& value) {
    const MutexLock lock(mutex_);
    slots_.at(group) = std::make_shared<Slot>(value);
  }
  // Makes find() return null for a Raft group that was published. Calls `unused` on the thread that drops the
  // last pointer to the group's value.
  void withdraw(std::size_t group, UniqueFunction<void()> unused) {
    MutexLock lock(mutex_);
    const std::shared_ptr<Slot> slot = std::move(slots_.at(group));
    lock.unlock();
    slot->unused = std::move(unused);
  }

 private:
  struct Slot {
    explicit Slot(T& published) : value(published) {}
    Slot(const Slot&) = delete;
    ~Slot() {
      if (unused) unused();
    }
    T& value;
    UniqueFunction<void()> unused;
  };

  const TenantGroups tenants_;
  mutable SharedMutex mutex_;
  std::vector<std::shared_ptr<Slot>> slots_ GUARDED_BY(mutex_);
};

using Replicas = ByGroup<Broker>;

// The state that a module outside the broker keeps for one replica. Its owner stops the broker, then the
// executor that it gave the module for this replica, and then destroys this object and the broker, in that
// order.
class Attachment {
 public:
  virtual ~Attachment() = default;
  // Stops serving the replica while the node goes on: takes no new work, ends long waits, and hands over what
  // it can. Calls `done`, on any thread, once nothing but the broker's threads and the module's executor for
  // this replica can reach this object or the broker through the module. The broker is draining, and may have
  // no leader. Does not block. It is not called when the whole node stops, which may also happen before
  // `done`.
  virtual void release(UniqueFunction<void()> done) = 0;
};

}  // namespace queen::broker
