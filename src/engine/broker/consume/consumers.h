// Records which consumers pop from this node, and which leases each of them holds. The records are neither
// replicated nor stored, so they add nothing to the log. A request for the list asks every node, and a node
// that restarts forgets its records.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "base/async/job.h"
#include "base/clock.h"
#include "base/mutex.h"
#include "base/table_hash.h"
#include "base/time_units.h"
#include "broker/quota/held_memory.h"
#include "broker/write_service.h"
#include "store/store.h"

namespace queen::broker {

// The structs below that have a BOOST_DESCRIBE_STRUCT are sent to other nodes (docs/formats/raft.md).

// Identifies a consumer by its own name, its IP address and the subject of its token. Clients that agree in
// all three count as one consumer.
struct ConsumerId {
  std::string name, address, subject;
  auto operator<=>(const ConsumerId&) const = default;
};
BOOST_DESCRIBE_STRUCT(ConsumerId, (), (name, address, subject))

struct ActiveConsumer {
  std::string queue, group;
  ConsumerId id;
  std::int64_t idle_us = 0;  // time since the consumer's last pop ended; 0 while a pop is in progress
  std::uint64_t waiting_pops = 0, leased_partitions = 0;
  std::uint64_t delivered = 0;  // messages delivered to the consumer since this node first recorded it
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
  std::optional<std::string> queue{}, group{};  // an empty field selects all queues or groups
  std::vector<store::LeaseId> leases{};  // the leases whose holders are wanted, even if they have expired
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

// A consumer is active during a pop, for kActiveUs after it, and while it holds a live lease. Thread-safe.
// Call it without the store's lock, because it takes that lock while it holds its own mutex.
class Consumers {
  struct Entry;

 public:
  static constexpr std::int64_t kActiveUs = kMinuteUs;
  // The most consumers that are recorded for a tenant; a client counts once for each queue and group that it
  // pops. Further consumers are served but not recorded, and so are those for which the tenant has no memory.
  static constexpr std::size_t kPerTenantMax = 8192;
  // The most leases that are recorded for one consumer. If it has more, the oldest are kept.
  static constexpr std::size_t kLeasesMax = 4096;

  // The arguments must outlive this object.
  Consumers(const store::SharedStore& store, HeldMemory& memory, Clock& clock)
      : store_(store), memory_(memory), clock_(clock) {}
  // Forgets the consumers that are no longer active. run() is the job that calls this periodically.
  void drop_idle_consumers();
  Task<void> run(Job& job);
  // Forgets the tenant's consumers, except those whose pop is in progress.
  void purge(std::string_view tenant);

  // Records that a consumer has a pop in progress, from construction until end(). It allocates only for a new
  // consumer or for more concurrent leases. A pop that selects its queues by namespace or task is recorded
  // only on the queues that deliver to it.
  class Pop {
   public:
    // `command` is a PopCommand. The arguments, and the strings that `who` points to, must outlive the Pop.
    Pop(Consumers& consumers, const machine::Command& command, ConsumerView who);
    // Records the end of the pop and the messages that it delivered. Call it once, after this node has
    // applied the leases in `delivered`.
    void end(std::span<const PopPart> delivered);

   private:
    Consumers& consumers_;
    const machine::Command& command_;
    const ConsumerView who_;
    store::LeaseId lease_;
    Entry* entry_ = nullptr;
  };

  // Marks a member of a Kafka consumer group as an active consumer of the queue, for the list of consumers.
  void heartbeat(std::string_view tenant, std::string_view queue, std::string_view group,
                 const ConsumerView& who) {
    leave(enter(tenant, queue, group, who), {}, 0);
  }

  // Returns this node's active consumers, in no particular order. Call it through AdminService::post().
  ConsumerList list(const ConsumerQuery& query);

 private:
  struct Record {
    ActiveConsumer consumer;
    std::int64_t last_pop_mono_us = 0;
    // The consumer's leases, oldest first. Includes ended leases until drop_ended_leases() removes them.
    std::vector<store::LeaseId> leases{};
  };
  struct Entry : Record {
    HeldCharge charge;

    // Charges the tenant for the memory of this consumer's record, with room for `lease_count` leases.
    // Returns false if the tenant has no memory for that.
    bool charge_for(std::size_t lease_count);
  };
  struct Tenant {
    std::shared_ptr<HeldAccount> account;
    // The tenant's consumers, keyed by a hash of the queue, the group and the consumer's identity.
    std::unordered_map<std::uint64_t, Entry> entries{};
    std::int64_t incomplete_until_us = 0;  // until then, an active consumer may be missing from `entries`
  };

  // Records that a consumer has started a pop, and returns its record. Returns null if a limit keeps the
  // consumer from being recorded.
  Entry* enter(std::string_view tenant, std::string_view queue, std::string_view group,
               const ConsumerView& who);
  void leave(Entry* entry, const store::LeaseId& lease, std::uint64_t messages);
  std::uint64_t leased_partitions(std::string_view queue, const store::LeaseId& lease) const;
  void drop_ended_leases(Entry& entry) const REQUIRES(mutex_);

  const store::SharedStore& store_;
  HeldMemory& memory_;
  Clock& clock_;
  mutable Mutex mutex_;
  std::unordered_map<std::string, Tenant, TableHash, std::equal_to<>> tenants_ GUARDED_BY(mutex_);
};

}  // namespace queen::broker
