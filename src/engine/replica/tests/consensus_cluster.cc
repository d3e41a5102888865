#include "replica/tests/consensus_cluster.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace queen::replica::consensus_testing {

Membership founders(std::uint64_t voters) {
  Membership membership;
  membership.index = {1};
  for (std::uint64_t id = 1; id <= voters; ++id) membership = with_role(membership, id, MemberRole::voter);
  return membership;
}

Membership with_role(Membership membership, std::uint64_t id, MemberRole role) {
  std::erase_if(membership.members, [&](const Member& member) { return member.id.value == id; });
  if (role == MemberRole::none) return membership;
  Member member;
  member.id = {id};
  member.voter = role == MemberRole::voter;
  membership.members.insert(std::ranges::lower_bound(membership.members, member.id, {}, &Member::id), member);
  return membership;
}

EntryPtr make_entry(std::uint64_t index, std::uint64_t term, std::optional<Membership> membership) {
  auto entry = std::make_shared<LogEntry>();
  entry->index = {index};
  entry->term = term;
  if (membership) membership->index = {index};
  entry->membership = std::move(membership);
  return entry;
}

std::uint64_t TestLog::term_at(std::uint64_t index) const {
  if (index < purged || index > last()) return 0;
  return index == purged ? purged_term : at(index)->term;
}

void TestLog::write(const std::vector<EntryPtr>& written) {
  const std::uint64_t first = written.front()->index.value;
  ASSERT_TRUE(first > purged && first <= last() + 1) << "write at " << first << " is outside the log";
  entries.resize(first - purged - 1);
  entries.insert(entries.end(), written.begin(), written.end());
}

void TestLog::purge(std::uint64_t index) {
  for (; purged < index; ++purged) {
    purged_term = entries.front()->term;
    entries.pop_front();
  }
}

TestDisk TestDisk::from(const Snapshot& snapshot, const HardState& state) {
  return {state, snapshot, {snapshot.index, snapshot.term, {}}};
}

RecoveredLog TestDisk::recover() const {
  RecoveredLog found{state, {log.purged}, {checkpoint.index}, {log.last()}, {}, checkpoint.membership, {}};
  if (log.purged != 0) found.terms.push_back({{log.purged}, log.purged_term});
  for (const EntryPtr& entry : log.entries) {
    if (entry->term != found.terms.back().term) found.terms.push_back({entry->index, entry->term});
    if (entry->membership && entry->index > found.checkpoint) found.memberships.push_back(*entry->membership);
  }
  return found;
}

void History::record_commit(const EntryPtr& entry, std::uint64_t in_term) {
  const std::uint64_t index = entry->index.value;
  if (index <= commit()) {
    EXPECT_TRUE(committed_.at(index - 2).entry == entry) << "two different entries committed at " << index;
    return;
  }
  ASSERT_EQ(index, commit() + 1);
  committed_.push_back({entry, in_term});
  if (entry->membership) membership_ = *entry->membership;
}

void History::record_leader(NodeId leader, std::uint64_t term, const TestLog& log) {
  const auto [known, is_new] = leaders_.emplace(term, leader);
  EXPECT_EQ(known->second.value, leader.value) << "two leaders in term " << term;
  if (!is_new) return;
  // A leader that is elected late may lack what a newer term has committed meanwhile.
  for (const auto& [entry, in_term] : committed_) {
    if (in_term >= term || entry->index.value <= log.purged) continue;
    ASSERT_EQ(log.term_at(entry->index.value), entry->term)
        << "leader " << leader.value << " lacks committed entry " << entry->index.value;
  }
}

void TestReplica::start() {
  if (up()) return;
  process_ = std::make_unique<Process>();
  process_->log = disk.log;
  process_->applied = disk.checkpoint;
  process_->commit = disk.checkpoint.index;
  const Consensus::Config config{id, kElectionTicks, kHeartbeatTicks, cluster_.random(1, 1'000'000)};
  process_->consensus =
      std::make_unique<Consensus>(config, disk.recover(), static_cast<ConsensusHost&>(*this));
  flush();
}

bool TestReplica::finish_write() {
  if (process_->writes.empty()) return false;
  disk.log.write(process_->writes.front().entries);
  raft().persisted(process_->writes.front().number);
  process_->writes.pop_front();
  return true;
}

void TestReplica::flush() {
  raft().flush();
  const Consensus::Status now = status();
  Process& process = *process_;
  ASSERT_EQ(now.last.value, process.log.last());
  if (now.leads) cluster_.history.record_leader(id, now.term, process.log);
  while (process.commit < now.commit.value)
    cluster_.history.record_commit(process.log.at(++process.commit), now.term);
  while (applied() < now.durable_commit.value) {
    const EntryPtr& entry = process.log.at(++process.applied.index);
    ASSERT_EQ(disk.log.term_at(applied()), entry->term) << "entry " << applied() << " is not on the disk";
    process.applied.term = entry->term;
    if (entry->membership) process.applied.membership = *entry->membership;
  }
  EXPECT_TRUE(raft().membership() == process.applied.membership);
}

void TestReplica::checkpoint(std::uint64_t keep) {
  disk.checkpoint = process_->applied;
  if (applied() <= keep) return;
  raft().purge({applied() - keep});
  process_->log.purge(applied() - keep);
  disk.log.purge(applied() - keep);
}

void TestReplica::load(const Snapshot& snapshot, std::uint64_t leader_term) {
  flush();
  if (leader_term < status().term || snapshot.index <= status().commit.value) return;
  if (process_->log.term_at(snapshot.index) == snapshot.term) return;
  crash();
  disk = TestDisk::from(snapshot, disk.state);
  ++snapshots_loaded;
  start();
}

bool TestReplica::propose(std::uint64_t count) {
  std::vector<EntryPtr> entries;
  for (std::uint64_t i = 1; i <= count; ++i)
    entries.push_back(make_entry(status().last.value + i, status().term));
  return raft().propose(std::move(entries));
}

bool TestReplica::propose_role(std::uint64_t member, MemberRole role) {
  return raft().propose(
      {make_entry(status().last.value + 1, status().term, with_role(raft().membership(), member, role))});
}

void TestReplica::read() {
  const std::uint64_t round = ++process_->read_round;
  process_->read_is_current[round] = status().commit.value >= cluster_.history.commit();
  raft().read_round(round);
}

bool TestReplica::save(const HardState& state) {
  EXPECT_GE(state.term, disk.state.term);
  if (state.term == disk.state.term && disk.state.vote != NodeId{}) {
    EXPECT_EQ(state.vote.value, disk.state.vote.value) << "second vote in term " << state.term;
  }
  disk.state = state;
  return true;
}

void TestReplica::write(std::uint64_t number, std::vector<EntryPtr> entries) {
  EXPECT_GT(entries.front()->index.value, process_->commit) << "a committed entry is replaced";
  EXPECT_GE(disk.state.term, entries.back()->term) << "an entry is written before its term is saved";
  process_->log.write(entries);
  process_->writes.push_back({number, std::move(entries)});
}

void TestReplica::send(const RaftMessage& message) {
  cluster_.send(message);
}

void TestReplica::replicate(const RaftMessage& append, std::uint64_t count) {
  ASSERT_EQ(process_->log.term_at(append.index), append.log_term);
  RaftMessage part = append;
  const std::uint64_t end = append.index + count;
  do {
    const std::uint64_t part_end = std::min(end, part.index + cluster_.random(1, 8));
    part.entries.clear();
    for (std::uint64_t index = part.index + 1; index <= part_end; ++index)
      part.entries.push_back(process_->log.at(index));
    cluster_.send(part);
    part.index = part_end;
    part.log_term = process_->log.term_at(part_end);
  } while (part.index < end);
}

EntryIndex TestReplica::snapshot_for(NodeId to) {
  if (process_->applied.membership.find(to) == nullptr) return {};
  process_->snapshots[to] = process_->applied;
  return {applied()};
}

void TestReplica::offer_snapshot(NodeId to) {
  RaftMessage envelope;
  envelope.from = id;
  envelope.to = to;
  envelope.term = status().term;
  cluster_.send(envelope, process_->snapshots.at(to));
}

void TestReplica::on_read_confirmed(std::uint64_t round) {
  auto& reads = process_->read_is_current;
  EXPECT_TRUE(reads.at(round)) << "node " << id.value << " confirmed a stale read";
  reads.erase(reads.begin(), reads.upper_bound(round));
  ++reads_confirmed;
}

TestCluster::TestCluster(std::uint64_t voters, std::uint64_t spares, std::uint64_t seed) : random_(seed) {
  for (std::uint64_t id = 1; id <= voters + spares; ++id) {
    TestReplica& node = nodes_.emplace_back(*this, NodeId{id});
    if (id <= voters) node.disk = TestDisk::from({1, 1, founders(voters)}, {});
  }
  for (TestReplica& node : nodes_) node.start();
}

TestReplica* TestCluster::leader() {
  TestReplica* found = nullptr;
  for (TestReplica& node : nodes_)
    if (node.leads() && (found == nullptr || node.status().term > found->status().term)) found = &node;
  return found;
}

void TestCluster::run(std::uint64_t ticks) {
  for (const std::uint64_t end = now_ + ticks; now_ < end;) {
    ++now_;
    while (!in_flight_.empty() && in_flight_.begin()->first <= now_)
      deliver(in_flight_.extract(in_flight_.begin()).mapped());
    for (TestReplica& node : nodes_) {
      if (!node.up()) continue;
      while (!node.disk_stalled && !chance(faults.slow_disk_percent) && node.finish_write())
        after_event(node);
      node.raft().tick();
      after_event(node);
    }
  }
}

bool TestCluster::run_until(const std::function<bool()>& done) {
  for (const std::uint64_t end = now_ + 50ULL * kElectionTicks; now_ < end && !done();) run(1);
  return done();
}

void TestCluster::separate(const std::vector<std::uint64_t>& some, const std::vector<std::uint64_t>& others) {
  for (const std::uint64_t one : some) {
    for (const std::uint64_t other : others) {
      cut(one, other);
      cut(other, one);
    }
  }
}

void TestCluster::isolate(std::uint64_t id) {
  for (const TestReplica& node : nodes_) separate({id}, {node.id.value});
}

void TestCluster::send(const RaftMessage& message, const std::optional<Snapshot>& snapshot) {
  for (const std::uint64_t field : {now_, message.from.value, message.to.value, message.term, message.index,
                                    message.commit, static_cast<std::uint64_t>(message.kind)})
    digest_ = SeededRandom(digest_ ^ field).next();
  if (intercept && intercept(message, snapshot.has_value())) return;
  if (cut_.contains({message.from, message.to}) || chance(faults.loss_percent)) return;
  do {
    const std::uint64_t delay = chance(faults.delay_percent) ? random(2, 3ULL * kElectionTicks) : 1;
    in_flight_.emplace(now_ + delay, Packet{message, snapshot});
  } while (chance(faults.duplicate_percent));
}

void TestCluster::deliver(const Packet& packet) {
  TestReplica& node = (*this)[packet.message.to.value];
  if (!node.up()) return;
  if (packet.snapshot) {
    node.load(*packet.snapshot, packet.message.term);
  } else {
    const Consensus::Received received = node.raft().receive(packet.message);
    EXPECT_NE(received, Consensus::Received::contradicted);
    node.lost_entries_reports += received == Consensus::Received::lost_entries ? 1 : 0;
  }
  after_event(node);
}

void TestCluster::after_event(TestReplica& node) {
  if (!chance(faults.batch_percent)) node.flush();
}

}  // namespace queen::replica::consensus_testing
