// One pass of the log cleaner over one partition (docs/internals/compaction.md). It finds the newest offset
// of each key in a range of the log, and then copies the records of the base and of that range that survive.
#pragma once

#include <boost/unordered/unordered_flat_map.hpp>

#include "broker/quota/held_memory.h"
#include "broker/replica_context.h"
#include "machine/commands/cleaning.h"
#include "query/read/base_block.h"
#include "query/read/reader.h"

namespace queen::broker {

// A partition as a pass finds it.
struct CleaningJob {
  Pid pid;
  std::string tenant;
  std::uint64_t queue_id = 0;
  store::Partition partition;
  std::optional<store::BaseRow> base;
  machine::CleaningPolicy policy;
  std::int64_t now_us = 0;  // log time
  // The pass moves the records below `end` out of the log. The keys of the records below `mapped_end`
  // supersede older records. `mapped_end` may be `end` + 1, because the last record stays in the log but its
  // key counts.
  std::int64_t end = 0, mapped_end = 0;
  std::int64_t before_us = 0;  // see machine::CleaningLimit
};

// Its methods read the log, and must not be called with the store lock.
class CleaningPass {
 public:
  // The referenced objects must outlive the pass. The records that it keeps between steps count in the
  // tenant's `memory`.
  CleaningPass(const ReplicaContext& context, const query::Reader& reader, HeldMemory& memory,
               CleaningJob job);
  CleaningPass(const CleaningPass&) = delete;
  ~CleaningPass() { account_->cleaner_bytes -= charged_; }

  // Does about one block's worth of work, and returns a command if one must be submitted now. The outcome of
  // that command must be passed to accept() before the next step. The range ends early if the map reaches
  // `keys_max`. Errors: corrupt, unavailable (also if a record's encryption key is missing).
  Result<std::optional<machine::CleanCommand>> step(std::size_t keys_max);
  // Call it with the outcome of the command that step() returned, if the planner carried the command out.
  void accept(const machine::CleanOutcome& outcome);
  // Returns a command of this pass without a block.
  machine::CleanCommand command(machine::CleanCommand::Step step) const;

  const CleaningJob& job() const { return job_; }
  std::size_t keys() const { return newest_.size(); }
  std::uint64_t removed() const { return removed_; }

 private:
  struct Parsed {
    std::optional<Hash128> key;
    bool tombstone = false;
  };
  struct PrefixHash {
    std::size_t operator()(const Hash128& hash) const { return hash.prefix(); }
  };

  Result<Parsed> parse(const qlog::MessageFrame& frame) const;
  Result<qlog::ReadBatch> read_log(std::int64_t from, std::int64_t end) const;
  Status map_keys(std::size_t keys_max);
  Status load();
  void charge_input();
  Status measure(std::int64_t from, std::int64_t end);
  Result<bool> survives(query::Survivor& record);
  bool has_expired(const query::Survivor& record);
  Result<std::optional<machine::CleanCommand>> write(machine::CleanCommand::Step step);

  const ReplicaContext& context_;
  const query::Reader& reader_;
  CleaningJob job_;
  const std::shared_ptr<HeldAccount> account_;
  std::int64_t charged_ = 0;
  const store::BaseRow old_;  // empty if there was no base
  const LogId log_;
  std::array<unsigned char, 16> secret_{};  // random, so that producers cannot choose colliding keys
  boost::unordered_flat_map<Hash128, std::int64_t, PrefixHash> newest_;
  std::int64_t mapped_ = 0, loaded_ = 0;  // the next offsets to map and to load
  query::Block input_;
  std::size_t taken_ = 0;  // the records of `input_` that have been handled
  // The records and bytes that the partition has after the last record that was taken from the old base.
  std::int64_t later_records_, later_bytes_;
  std::optional<query::BlockWriter> out_;  // writes the new base; empty until `begin` is done
  qlog::PayloadCompressor compressor_;
  machine::CleanedRange range_;
  std::uint64_t removed_ = 0;
};

}  // namespace queen::broker
