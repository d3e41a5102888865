// Appending messages to partitions.
#pragma once

#include "base/small_vector.h"
#include "machine/commands/command.h"

namespace queen::machine {

// A batch of up to this many items needs no allocation of its own, and neither does its outcome.
inline constexpr std::size_t kInlineBatchItems = 4;

// The items of one push that go to one partition, in request order. The batches of a command may share
// buffers. The log entry keeps the buffers of `hashes` and `stored` alive, so those buffers must hold little
// else.
//
// In a ProduceCommand, which is never forwarded to another node, the items may be one Kafka record batch that
// is stored as a whole. `hashes` then holds the batch form of AppendIds, `frames` and `stored` hold the
// batch's payload section, and `frame_ends` is empty.
struct PushBatch {
  static constexpr std::size_t kOriginalFields = 7;
  SharedBytes queue, partition;
  SharedBytes hashes;  // 16 bytes per item: xxh3_128 of its transactionId
  SharedBytes frames;  // message frames, concatenated
  SmallVector<std::uint32_t, kInlineBatchItems> frame_ends;  // end of each item's frame in `frames`
  bool encrypted = false;  // payloads are encrypted if the queue requires it
  // All frames, already encoded as the log stores them. Used only if no item is dropped as a duplicate.
  std::optional<StoredPayload> stored;
  // The records' timestamps, for the index by time. If unset, a search by time has to read the batch.
  std::optional<store::RecordTimes> times = {};
  std::size_t items() const { return frame_ends.empty() ? AppendIds{hashes}.count() : frame_ends.size(); }
  // weight() estimates the batch's size in bytes, which PushCommand::batch_bytes_max limits.
  static constexpr std::uint64_t kWeight = 256, kItemWeight = 32;  // overhead per batch and per item
  std::uint64_t weight() const {
    const std::uint64_t bytes = std::max<std::uint64_t>(frames.size(), stored ? stored->raw_bytes : 0);
    return bytes + hashes.size() + items() * kItemWeight + kWeight;
  }
};
BOOST_DESCRIBE_STRUCT(PushBatch, (), (queue, partition, hashes, frames, frame_ends, encrypted, stored, times))

struct PushCommand {
  static constexpr std::size_t kCommandId = 0;
  using Outcome = struct PushOutcome;
  std::vector<PushBatch> batches;  // at most one for each queue and partition
  // From QUEEN_RAFT_ENTRY_MAX_BYTES. A larger batch fails with too_large.
  std::uint64_t batch_bytes_max = 96ULL << 20;

  void check(CommandRules& rules) const;
  std::uint64_t estimated_bytes() const;
  bool grows() const { return true; }
};
BOOST_DESCRIBE_STRUCT(PushCommand, (), (batches, batch_bytes_max))

// The number of partitions and queues in one push. These are limited separately from the request size,
// because each partition costs kilobytes to plan and each queue costs a file and a sync.
struct PushWidth {
  std::size_t partitions = 0, queues = 0;
};
// A write to a partition updates a row for each consumer group of its queue. This constant limits the sum of
// those rows over all partitions of one command. A command with a single partition is exempt.
inline constexpr std::size_t kFanOutMax = 50'000;
// Returns an error text for the client if `push` exceeds `limit`.
std::optional<std::string> check_width(const PushCommand& push, PushWidth limit);

struct PushItemOutcome {
  enum class Status : std::uint8_t { queued, duplicate, too_large };
  Status status = Status::queued;
  std::uint64_t offset = 0;                     // the message's offset; for a duplicate, that of the original
  std::optional<std::uint32_t> first_in_batch;  // index of an earlier item of the batch with the same id
};
BOOST_DESCRIBE_ENUM(PushItemOutcome::Status, queued, duplicate, too_large)
BOOST_DESCRIBE_STRUCT(PushItemOutcome, (), (status, offset, first_in_batch))

struct PushBatchOutcome {
  Pid pid;  // 0 if the partition does not exist
  std::uint64_t queue_id = 0;
  SmallVector<PushItemOutcome, kInlineBatchItems> items;
};
BOOST_DESCRIBE_STRUCT(PushBatchOutcome, (), (pid, queue_id, items))

struct PushOutcome {
  static constexpr std::size_t kOutcomeId = 1;
  SmallVector<PushBatchOutcome, 1> batches;  // one for each PushBatch, in the command's order
};
BOOST_DESCRIBE_STRUCT(PushOutcome, (), (batches))

using PushFamily = Family<PushCommand>;

namespace detail {
// Fails with `encryption_required`, emitting nothing, if a plaintext payload targets an encrypted queue.
RequestResult<PushOutcome> plan(Cycle&, const Command&, const PushCommand&);
}  // namespace detail

}  // namespace queen::machine
