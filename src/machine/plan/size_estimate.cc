// Estimates the bytes that a command adds to an entry, before it is planned, and the bytes of its result.
#include "machine/plan/cycle.h"

namespace queen::machine {
namespace {

constexpr std::uint64_t kCommandBytes = 256;
constexpr std::uint64_t kItemBytes = 32;
constexpr std::uint64_t kWatermarkBytes = 64;
constexpr std::uint64_t kDeletionBytes = 128;      // per deleted dead letter or cursor
constexpr std::uint64_t kLeasePartitionsMax = 64;  // per lease id

struct SizeEstimator {
  std::uint64_t operator()(const PushCommand& push) const {
    std::uint64_t bytes = kCommandBytes;
    for (const PushBatch& batch : push.batches)
      bytes += batch.frames.size() + batch.hashes.size() + batch.items() * kItemBytes + kCommandBytes;
    return bytes;
  }
  std::uint64_t operator()(const PopCommand& pop) const {
    return kCommandBytes * (1 + std::uint64_t{pop.partitions_max});
  }
  std::uint64_t operator()(const ReleaseCommand& release) const {
    return kCommandBytes * (1 + release.pids.size() + release.truncated.size() + release.settled.size());
  }
  std::uint64_t operator()(const AckCommand& ack) const {
    std::uint64_t bytes = kCommandBytes;
    const std::size_t common = detail::common_error(ack).size();
    for (const AckItem& item : ack.items) {
      bytes += kItemBytes + (item.payload ? kCommandBytes + item.payload->size() : 0);
      // Every dead letter has its own copy of these.
      if (item.status == AckStatus::failed || item.status == AckStatus::dlq)
        bytes +=
            item.transaction_id.size() + (item.error && !item.error->empty() ? item.error->size() : common);
    }
    return bytes;
  }
  std::uint64_t operator()(const ConfigureCommand&) const { return 2 * kCommandBytes; }
  std::uint64_t operator()(const KvCommand& kv) const {
    std::uint64_t bytes = kCommandBytes;
    for (const KvOp& op : kv.ops) bytes += kCommandBytes + op.key.size() + op.value.size();
    return bytes;
  }
  std::uint64_t operator()(const KvSweepCommand& sweep) const {
    return kCommandBytes * (1 + std::uint64_t{sweep.limit});
  }
  std::uint64_t operator()(const RetentionCommand& retention) const {
    return kCommandBytes + retention.moves.size() * kWatermarkBytes;
  }
  // The size of a step depends on the store, so these use the per-step limit.
  std::uint64_t operator()(const QueueDeleteCommand&) const {
    return kCommandBytes + kDeleteChunkRowsMax * kDeletionBytes;
  }
  std::uint64_t operator()(const GroupDeleteCommand&) const {
    return kCommandBytes + kDeleteChunkRowsMax * kDeletionBytes;
  }
  std::uint64_t operator()(const GarbageCommand&) const {
    return kCommandBytes + kDeleteChunkRowsMax * sizeof(Pid);
  }
  std::uint64_t operator()(const SeekCommand& seek) const {
    return kCommandBytes * (1 + (seek.partition ? 1 : SeekCommand::kStep));
  }
  std::uint64_t operator()(const SubscribeCommand&) const { return 2 * kCommandBytes; }
  std::uint64_t operator()(const RenewCommand&) const { return kCommandBytes * (1 + kLeasePartitionsMax); }
  std::uint64_t operator()(const TransactionCommand& transaction) const {
    std::uint64_t bytes = (*this)(transaction.push) + (*this)(transaction.kv) + (*this)(transaction.timers);
    for (const AckCommand& ack : transaction.acks) bytes += (*this)(ack);
    for (const Position& position : transaction.positions) bytes += detail::position_bytes(position);
    return bytes;
  }
  std::uint64_t operator()(const BarrierCommand&) const { return 0; }
  std::uint64_t operator()(const DeadLetterDeleteCommand& body) const {
    return kCommandBytes + body.ids.size() * (kDeletionBytes + body.queue.size());
  }
  std::uint64_t operator()(const DeadLetterReplayCommand& body) const {
    return kDeletionBytes + (*this)(body.copy);
  }
  std::uint64_t operator()(const TraceCommand& body) const {
    std::uint64_t bytes = kCommandBytes + body.transaction_id.size() + body.row.data.size();
    for (const std::string& name : body.row.names) bytes += kItemBytes + name.size();
    return bytes;
  }
  std::uint64_t operator()(const TraceExpireCommand&) const { return kCommandBytes; }
  std::uint64_t operator()(const TimersCommand& timers) const {
    std::uint64_t bytes = kCommandBytes;
    for (const TimerOp& op : timers.ops)
      bytes += kCommandBytes + op.queue.size() + op.key.size() + op.transaction_id.size() + op.payload.size();
    return bytes;
  }
  std::uint64_t operator()(const TimerFireCommand& fire) const {
    std::uint64_t bytes = (*this)(fire.push) + fire.timers.size() * kCommandBytes;
    for (const TimerFireCommand::Timer& timer : fire.timers)
      bytes += timer.dead_letter_payload ? timer.dead_letter_payload->size() : 0;
    return bytes;
  }
  std::uint64_t operator()(const StreamsRegisterCommand& body) const {
    return kCommandBytes + body.name.size() + body.source.size() + body.config_hash.size();
  }
  std::uint64_t operator()(const StreamsCycleCommand& body) const {
    std::uint64_t bytes = 2 * kCommandBytes + (*this)(body.push);
    for (const StreamsStateOp& op : body.state)
      bytes += kItemBytes + op.key.size() + (op.value ? op.value->size() : 0);
    return bytes;
  }
  std::uint64_t operator()(const StreamsClaimCommand& body) const {
    return kCommandBytes * (1 + body.pids.size());
  }
  std::uint64_t operator()(const FlagCommand&) const { return kCommandBytes; }
  std::uint64_t operator()(const QuotaCommand&) const { return kCommandBytes; }
  std::uint64_t operator()(const EphemeralConfigureCommand&) const { return kCommandBytes; }
  std::uint64_t operator()(const EphemeralDeleteCommand&) const { return kCommandBytes; }
  std::uint64_t operator()(const EvictRowsCommand& body) const {
    return kCommandBytes + std::uint64_t{body.rows_max} * kDeletionBytes;
  }
  std::uint64_t operator()(const TenantPurgeCommand&) const {
    return kCommandBytes + kDeleteChunkRowsMax * kDeletionBytes;
  }
};

std::uint64_t kv_result_bytes(const KvOutcome& kv) {
  std::uint64_t bytes = 0;
  for (const KvOpOutcome& op : kv.ops) {
    if (op.row) bytes += op.row->key.size() + op.row->value.size();
    for (const KvFound& row : op.rows) bytes += sizeof(row) + row.key.size() + row.value.size();
  }
  return bytes;
}

}  // namespace

std::uint64_t estimated_bytes(const AckCommand& ack) {
  return SizeEstimator{}(ack);
}

std::uint64_t estimated_bytes(const Command& command) {
  return std::visit(SizeEstimator{}, command.body);
}

std::uint64_t result_bytes(const Outcome& outcome) {
  if (const auto* kv = std::get_if<KvOutcome>(&outcome.body)) return kv_result_bytes(*kv);
  const auto* transaction = std::get_if<TransactionOutcome>(&outcome.body);
  return transaction != nullptr ? kv_result_bytes(transaction->kv) : 0;
}

}  // namespace queen::machine
