// Consensus objects on an in-memory network with in-memory disks, driven tick by tick from one seed.
// Violations of Raft's safety properties are reported as test failures.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "replica/raft/consensus/consensus.h"

namespace queen::replica::consensus_testing {

inline constexpr std::uint32_t kElectionTicks = 20, kHeartbeatTicks = 2;

enum class MemberRole : std::uint8_t { none, learner, voter };

// Returns the membership of entry 1 with the voters 1 to `voters`.
Membership founders(std::uint64_t voters);
// Returns `membership` with node `id` added, changed or removed.
Membership with_role(Membership membership, std::uint64_t id, MemberRole role);
EntryPtr make_entry(std::uint64_t index, std::uint64_t term, std::optional<Membership> membership = {});

struct Snapshot {
  std::uint64_t index = 0, term = 0;
  Membership membership;
};

struct TestLog {
  std::uint64_t purged = 0, purged_term = 0;
  std::deque<EntryPtr> entries;

  std::uint64_t last() const { return purged + entries.size(); }
  const EntryPtr& at(std::uint64_t index) const { return entries.at(index - purged - 1); }
  // Returns 0 outside the log.
  std::uint64_t term_at(std::uint64_t index) const;
  void write(const std::vector<EntryPtr>& written);
  void purge(std::uint64_t index);
};

// What survives a crash.
struct TestDisk {
  HardState state;
  Snapshot checkpoint;
  TestLog log;

  static TestDisk from(const Snapshot& snapshot, const HardState& state);
  RecoveredLog recover() const;
};

// What all nodes together have decided. Entries are compared by address: nothing copies them.
class History {
 public:
  std::uint64_t commit() const { return committed_.size() + 1; }
  std::size_t elections() const { return leaders_.size(); }
  // The last committed one; it has no members if that is entry 1.
  const Membership& membership() const { return membership_; }
  void record_commit(const EntryPtr& entry, std::uint64_t in_term);
  void record_leader(NodeId leader, std::uint64_t term, const TestLog& log);

 private:
  struct Committed {
    EntryPtr entry;
    std::uint64_t in_term;
  };
  std::vector<Committed> committed_;         // from entry 2
  std::map<std::uint64_t, NodeId> leaders_;  // by term
  Membership membership_;
};

class TestCluster;

class TestReplica final : private ConsensusHost {
 public:
  TestReplica(TestCluster& cluster, NodeId node_id) : id(node_id), cluster_(cluster) {}

  bool up() const { return process_ != nullptr; }
  bool leads() const { return up() && status().leads; }
  Consensus& raft() { return *process_->consensus; }
  Consensus::Status status() const { return process_->consensus->status(); }
  std::uint64_t applied() const { return process_->applied.index; }

  void start();
  // Loses the writes that are not finished.
  void crash() { process_.reset(); }
  // Makes the oldest write durable. Returns false if there is none.
  bool finish_write();
  // Calls Consensus::flush(), then applies and checks what is committed.
  void flush();
  // Takes a checkpoint and purges all but `keep` of the entries in it.
  void checkpoint(std::uint64_t keep);
  void load(const Snapshot& snapshot, std::uint64_t leader_term);

  bool propose(std::uint64_t count = 1);
  bool propose_role(std::uint64_t member, MemberRole role);
  void read();

  const NodeId id;
  TestDisk disk;
  bool disk_stalled = false;
  std::uint64_t reads_confirmed = 0, snapshots_loaded = 0, lost_entries_reports = 0;

 private:
  struct Write {
    std::uint64_t number;
    std::vector<EntryPtr> entries;
  };
  // What a crash loses.
  struct Process {
    std::unique_ptr<Consensus> consensus;
    TestLog log;
    std::deque<Write> writes;
    Snapshot applied;
    std::map<NodeId, Snapshot> snapshots;
    std::uint64_t commit = 0, read_round = 0;
    std::map<std::uint64_t, bool> read_is_current;  // by round: whether it saw all that was committed
  };

  bool save(const HardState& state) override;
  EntryPtr make_blank(EntryIndex index, std::uint64_t term) override { return make_entry(index.value, term); }
  void write(std::uint64_t number, std::vector<EntryPtr> entries) override;
  void send(const RaftMessage& message) override;
  void replicate(const RaftMessage& append, std::uint64_t count) override;
  EntryIndex snapshot_for(NodeId to) override;
  void offer_snapshot(NodeId to) override;
  void on_membership(const Membership&) override {}
  void on_read_confirmed(std::uint64_t round) override;

  TestCluster& cluster_;
  std::unique_ptr<Process> process_;
};

// Without faults, a message and a write each take one tick.
struct Faults {
  std::uint64_t loss_percent = 0, duplicate_percent = 0;
  std::uint64_t delay_percent = 0;      // of messages, by up to three election timeouts
  std::uint64_t slow_disk_percent = 0;  // of ticks in which a node finishes no write
  std::uint64_t batch_percent = 0;      // of events that are not followed by a flush() of their own
};

class TestCluster {
 public:
  // Starts the founders 1 to `voters`, and `spares` more nodes without data.
  explicit TestCluster(std::uint64_t voters, std::uint64_t spares = 0, std::uint64_t seed = 1);

  std::deque<TestReplica>& nodes() { return nodes_; }
  TestReplica& operator[](std::uint64_t id) { return nodes_.at(id - 1); }
  // Returns the leader with the highest term, or null.
  TestReplica* leader();

  void run(std::uint64_t ticks);
  // Returns false if `done` is still false after 50 election timeouts.
  bool run_until(const std::function<bool()>& done);

  // Loses the messages from `from` to `to`.
  void cut(std::uint64_t from, std::uint64_t to) { cut_.insert({NodeId{from}, NodeId{to}}); }
  void separate(const std::vector<std::uint64_t>& some, const std::vector<std::uint64_t>& others);
  void isolate(std::uint64_t id);
  void heal() { cut_.clear(); }

  // Sends `snapshot` instead of `message` if it is set; `message` then only has the addresses and the term.
  void send(const RaftMessage& message, const std::optional<Snapshot>& snapshot = {});

  // Returns a number from `low` to `high`.
  std::uint64_t random(std::uint64_t low, std::uint64_t high) {
    return low + random_.next() % (high - low + 1);
  }
  bool chance(std::uint64_t percent) { return random(0, 99) < percent; }
  // A hash of all messages so far and of when they were sent.
  std::uint64_t digest() const { return digest_; }

  Faults faults;
  History history;
  // If set, sees every message that is sent, and loses it by returning true.
  std::function<bool(const RaftMessage&, bool is_snapshot)> intercept;

 private:
  struct Packet {
    RaftMessage message;
    std::optional<Snapshot> snapshot;
  };
  void deliver(const Packet& packet);
  void after_event(TestReplica& node);

  SeededRandom random_;
  std::deque<TestReplica> nodes_;
  std::multimap<std::uint64_t, Packet> in_flight_;  // by the tick of arrival
  std::set<std::pair<NodeId, NodeId>> cut_;
  std::uint64_t now_ = 0, digest_ = 0;
};

}  // namespace queen::replica::consensus_testing
