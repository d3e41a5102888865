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

// The input of one compaction of a partition: the partition's state at the start, the policy, and the offsets
// to compact.
struct CleaningJob {
  Pid pid;
  std::string tenant;
  std::uint64_t queue_id = 0;
  store::Partition partition;
  std::optional<store::BaseRow> base;
  machine::CleaningPolicy policy;
  std::int64_t now_us = 0;  // the time in the clock that stamps log entries, which never goes back
  // Compaction rewrites the records below the offset `end`, and drops each one whose key recurs in a later
  // record below `mapped_end`. `mapped_end` can be `end` + 1: the partition's last record is never rewritten,
  // but it does supersede older records with its key.
  std::int64_t end = 0, mapped_end = 0;
  // Only records older than this time may be compacted; see machine::CleaningLimit.
  std::int64_t before_us = 0;
};

// One compaction of one partition, in steps. Its methods read the log, and must not be called with the
// store's lock held.
class CleaningPass {
 public:
  // The referenced objects must outlive this one. The records that it buffers between calls of step() are
  // charged to the tenant's account in `memory`.
  CleaningPass(const ReplicaContext& context, const query::Reader& reader, HeldMemory& memory,
               CleaningJob job);
  CleaningPass(const CleaningPass&) = delete;
  ~CleaningPass() { account_->cleaner_bytes -= charged_; }

  // Compacts about one block of records, and returns a command if one must be submitted now. The outcome of
  // that command must be passed to accept() before the next step. Fewer offsets are compacted if they have
  // more than `keys_max` distinct keys. Errors: corrupt, unavailable (also if a record's encryption key is
  // missing).
  Result<std::optional<machine::CleanCommand>> step(std::size_t keys_max);
  // Continues the compaction with the outcome of the command that step() returned. Call it only if that
  // command took effect.
  void accept(const machine::CleanOutcome& outcome);
  // Returns the command for `step` of this compaction, with no block of records attached.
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
  // Describes the records that earlier compactions kept (the base); empty if there were none.
  const store::BaseRow old_;
  const LogId log_;
  // The random seed for hashing record keys, so that producers cannot choose keys that collide.
  std::array<unsigned char, 16> secret_{};
  boost::unordered_flat_map<Hash128, std::int64_t, PrefixHash> newest_;
  // Compaction reads the records twice: to find each key's newest offset, and then to copy those that it
  // keeps. These are the next offsets of the first and of the second reading.
  std::int64_t mapped_ = 0, loaded_ = 0;
  query::Block input_;
  std::size_t taken_ = 0;  // how many records of `input_` have been kept or dropped so far
  // The number and size of the partition's records that are newer than the one last tested for expiry. They
  // decide whether that record is beyond the retention limits by count and by size.
  std::int64_t later_records_, later_bytes_;
  // Encodes the records that compaction keeps into blocks. Unset until the command that begins the compaction
  // has taken effect.
  std::optional<query::BlockWriter> out_;
  qlog::PayloadCompressor compressor_;
  machine::CleanedRange range_;
  std::uint64_t removed_ = 0;
};

}  // namespace queen::broker
