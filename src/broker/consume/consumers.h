// Who pops from this node, and which leases each consumer holds. None of it is replicated or stored, so it
// adds nothing to the log. A reader asks every node, and a node that restarts forgets its part.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/clock.h"
#include "base/mutex.h"
#include "base/table_hash.h"
#include "base/time_units.h"
#include "broker/write_service.h"
#include "store/store.h"

namespace queen::broker {

// The described structs are sent to other nodes (docs/formats/raft.md).

// An owned ConsumerView. Clients that agree in all fields count as one consumer.
struct ConsumerId {
  std::string name, address, subject;
  auto operator<=>(const ConsumerId&) const = default;
};
BOOST_DESCRIBE_STRUCT(ConsumerId, (), (name, address, subject))

struct ActiveConsumer {
  std::string queue, group;
  ConsumerId id;
  std::int64_t idle_us = 0;  // since its last pop ended; 0 while one is in progress
  std::uint64_t waiting_pops = 0, leased_partitions = 0;
  std::uint64_t delivered = 0;  // messages, since it was first recorded
};
BOOST_DESCRIBE_STRUCT(ActiveConsumer, (),
                      (queue, group, id, idle_us, waiting_pops, leased_partitions, delivered))

struct LeaseHolder {
  store::LeaseId lease;
  ConsumerId id;
};
BOOST_DESCRIBE_STRUCT(LeaseHolder, (), (lease, id))

struct ConsumerQuery {
  std::string tenant;
  std::optional<std::string> queue{}, group{};  // all if empty
  std::vector<store::LeaseId> leases{};         // whose holders are wanted; they may have expired
};
BOOST_DESCRIBE_STRUCT(ConsumerQuery, (), (tenant, queue, group, leases))

struct ConsumerList {
  bool complete = true;  // false if a node did not respond or has too many consumers
  std::vector<ActiveConsumer> consumers{};
  std::vector<LeaseHolder> holders{};

  // Adds the list of another node, and orders the consumers by queue, group and id.
  void merge(ConsumerList other);
};
BOOST_DESCRIBE_STRUCT(ConsumerList, (), (complete, consumers, holders))

// A consumer is active during a pop, for kActiveUs after it, and while it holds a live lease.
// Thread-safe. Call it without the store's lock, which it takes under its own.
class Consumers {
  struct Entry;

 public:
  static constexpr std::int64_t kActiveUs = kMinuteUs;
  // Further consumers are served but not recorded. One counts once for each queue and group.
  static constexpr std::size_t kPerTenantMax = 8192, kPerNodeMax = 32'768;
  static constexpr std::size_t kLeasesMax = 4096;  // recorded for each consumer; the oldest are kept

  // Both outlive it.
  Consumers(const store::SharedStore& store, Clock& clock) : store_(store), clock_(clock) {}

  // Records a pop until end(). It allocates only for a new consumer or for more concurrent
  // leases. A pop by namespace or task is recorded only on the queues that deliver to it.
  class Pop {
   public:
    // `command` is a PopCommand. The arguments and what `who` borrows outlive it.
    Pop(Consumers& consumers, const machine::Command& command, ConsumerView who);
    // Call it once, after this node has applied the claims of `delivered`.
    void end(std::span<const PopPart> delivered);

   private:
    Consumers& consumers_;
    const machine::Command& command_;
    const ConsumerView who_;
    store::LeaseId lease_;
    Entry* entry_ = nullptr;
  };

  // Records a member of a Kafka consumer group as an empty pop would.
  void heartbeat(std::string_view tenant, std::string_view queue, std::string_view group,
                 const ConsumerView& who) {
    leave(enter(tenant, queue, group, who), {}, 0);
  }

  // Returns this node's active consumers, in no particular order. Call it through AdminService::post().
  ConsumerList list(const ConsumerQuery& query);

 private:
  struct Entry {
    ActiveConsumer consumer;
    std::int64_t last_pop_mono_us = 0;
    std::vector<store::LeaseId> leases{};  // oldest first; some have ended
  };
  using Entries = std::unordered_map<std::uint64_t, Entry>;  // by the table_hash() of all names

  // Returns null at a limit.
  Entry* enter(std::string_view tenant, std::string_view queue, std::string_view group,
               const ConsumerView& who);
  void leave(Entry* entry, const store::LeaseId& lease, std::uint64_t messages);
  std::uint64_t leased_partitions(std::string_view queue, const store::LeaseId& lease) const;
  bool is_full(std::string_view tenant) const REQUIRES(mutex_);
  void drop_ended_leases(Entry& entry) const REQUIRES(mutex_);
  void drop_idle_consumers() REQUIRES(mutex_);

  const store::SharedStore& store_;
  Clock& clock_;
  mutable Mutex mutex_;
  std::unordered_map<std::string, Entries, TableHash, std::equal_to<>> tenants_ GUARDED_BY(mutex_);
  std::size_t count_ GUARDED_BY(mutex_) = 0;
  std::int64_t next_sweep_mono_us_ GUARDED_BY(mutex_) = 0;
};

}  // namespace queen::broker
