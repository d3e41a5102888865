// The context of node 1, the only voter, in virtual time. It has no disk and no network.
#pragma once

#include <gtest/gtest.h>

#include "replica/raft/context.h"
#include "replica/raft/log/entries.h"
#include "support/manual_executor.h"

namespace queen::replica {

class RaftContextFixture : public testing::Test, private ConsensusHost {
 protected:
  static constexpr NodeId kLearner{2};

  // Puts in force a membership of node 1 and, unless its `directory_id` is 0, the learner. The log is purged
  // up to `index`.
  void restart_with(std::uint64_t index, std::uint64_t directory_id) {
    Membership membership{EntryIndex{index}, 1, 1, {{NodeId{1}, true, "", "", 1}}};
    if (directory_id != 0) membership.members.push_back({kLearner, false, "", "", directory_id});
    const EntryIndex last = membership.index;
    restart_with({{1, {}, last}, last, last, last, {{last, 1}}, membership, {}});
  }
  void restart_with(const RecoveredLog& log) {
    written_ = 0;
    context_.consensus =
        std::make_unique<Consensus>(Consensus::Config{NodeId{1}}, log, static_cast<ConsensusHost&>(*this));
  }
  // Elects node 1 if it does not lead yet, and commits its entries.
  void commit() {
    context_.consensus->flush();
    context_.consensus->persisted(written_);
    context_.consensus->flush();
  }

  RaftSettings settings_;
  ManualClock clock_;
  ManualExecutor thread_{clock_};
  SeededRandom random_{1};
  PeerLinks links_{settings_, clock_};
  RaftContext context_{settings_, thread_, random_, links_, Logger(null_log(), "raft")};

 private:
  bool save(const HardState&) override { return true; }
  EntryPtr make_blank(EntryIndex index, std::uint64_t term) override {
    return make_blank_entry(index, term, 0);
  }
  void write(std::uint64_t number, std::vector<EntryPtr>) override { written_ = number; }
  void send(const RaftMessage&) override {}
  void replicate(const RaftMessage&, std::uint64_t) override {}
  EntryIndex snapshot_for(NodeId) override { return {}; }
  void offer_snapshot(NodeId) override {}
  void on_membership(const Membership&) override {}
  void on_read_confirmed(std::uint64_t) override {}

  std::uint64_t written_ = 0;
};

}  // namespace queen::replica
