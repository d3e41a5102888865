#include "machine/model/command_check.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <limits>

#include "machine/model/decimal.h"

namespace queen::machine::detail {
namespace {

// Bounds offsets, sizes and microseconds, so that adding a timestamp or a count to one cannot overflow.
constexpr std::int64_t kMagnitudeMax = std::int64_t{1} << 62;
constexpr std::int64_t kLeaseSecondsMax = std::numeric_limits<std::int32_t>::max();
// The limits of a log record and of a text field in a message frame (docs/formats/qlog.md).
constexpr std::uint64_t kLogRecordBytesMax = 256ULL << 20;
constexpr std::size_t kFrameTextBytesMax = 65'535;

class CommandCheck {
 public:
  // Describes the first rule that was broken. Empty if there is none.
  const std::string& problem() const { return problem_; }

  void operator()(const PushCommand& push) {
    for (const PushBatch& batch : push.batches) {
      const auto& ends = batch.frame_ends;
      require(!ends.empty() && ends.front() > 0 && ends.back() == batch.frames.size() &&
                  std::ranges::adjacent_find(ends, std::greater_equal{}) == ends.end(),
              "frame_ends must ascend to the size of the frames");
      require(batch.hashes.size() == batch.items() * kHashBytes, "a batch needs one hash per item");
      require(std::min(batch.weight(), push.batch_bytes_max) <= kLogRecordBytesMax,
              "a batch does not fit in a log record");
    }
  }
  void operator()(const PopCommand& pop) { cold_data(pop.cold); }
  void operator()(const AckCommand& ack) { cold_data(ack.cold); }
  void operator()(const SeekCommand& seek) { cold_data(seek.cold); }
  void operator()(const ReleaseCommand& release) {
    for (const auto& end : release.truncated) within("delivered", end.delivered, -1);
    for (const auto& end : release.settled) within("delivered", end.delivered, -1);
  }
  void operator()(const RenewCommand& renew) { within("seconds", renew.seconds, 1, kLeaseSecondsMax); }
  void operator()(const KvCommand& kv) {
    for (const KvOp& op : kv.ops) {
      within("ttl_seconds", op.ttl_seconds.value_or(0), 0);
      if (op.kind != KvKind::incr) continue;
      require(Decimal::parse(op.delta) && (op.min.empty() || Decimal::parse(op.min)) &&
                  (op.max.empty() || Decimal::parse(op.max)),
              "the operands of incr must be numbers");
    }
  }
  void operator()(const RetentionCommand& retention) {
    require(retention.moves.size() <= RetentionCommand::kMovesMax, "too many retention moves");
    within("txn_window_min_us", retention.txn_window_min_us, 0);
    within("cleanup_us", retention.cleanup_us, 0);
    for (const RetentionMove& move : retention.moves) {
      within("retained_bytes", static_cast<std::int64_t>(move.retained_bytes), 0);
      if (move.sink_progress) require(move.sink_progress->end_us >= -kMagnitudeMax, "end_us is too low");
    }
  }
  void operator()(const EvictRowsCommand& eviction) {
    within("rows_max", eviction.rows_max, 1, EvictRowsCommand::kRowsMax);
  }
  void operator()(const TransactionCommand& transaction) {
    for (const AckCommand& ack : transaction.acks) (*this)(ack);
    (*this)(transaction.push);
    for (const Position& position : transaction.positions)
      require(position.offset.value_or(0) >= 0, "the offset of a position is negative");
    (*this)(transaction.kv);
    (*this)(transaction.timers);
  }
  void operator()(const DeadLetterDeleteCommand& deletion) {
    require(deletion.ids.size() <= kDeleteChunkRowsMax, "too many dead letters");
  }
  void operator()(const DeadLetterReplayCommand& replay) {
    const auto& batches = replay.copy.batches;
    require(batches.size() == 1 && batches.front().items() == 1, "a replay needs exactly one message");
    (*this)(replay.copy);
  }
  void operator()(const TraceExpireCommand& expire) { within("retention_us", expire.retention_us, 0); }
  void operator()(const TimersCommand& timers) {
    for (const TimerOp& op : timers.ops) {
      if (op.kind != TimerOp::Kind::schedule) continue;
      require(op.transaction_id.size() <= kFrameTextBytesMax &&
                  (!op.producer_sub || op.producer_sub->size() <= kFrameTextBytesMax),
              "the transactionId or producer of a timer does not fit in a message");
    }
  }
  void operator()(const TimerFireCommand& fire) {
    (*this)(fire.push);
    const auto& batches = fire.push.batches;
    for (const TimerFireCommand::Timer& timer : fire.timers)
      require(timer.batch < batches.size() && timer.item < batches[timer.batch].items(),
              "a timer refers to a missing message");
    within("backoff_min_us", fire.backoff_min_us, 0);
    within("backoff_max_us", fire.backoff_max_us, 0);
  }
  void operator()(const StreamsCycleCommand& cycle) { (*this)(cycle.push); }
  void operator()(const StreamsClaimCommand& claim) {
    within("lease_seconds", claim.lease_seconds, 1, kLeaseSecondsMax);
  }

  // The planner accepts any value in these. They are listed so that a new command does not compile until
  // somebody has decided what to check.
  void operator()(const ConfigureCommand&) {}
  void operator()(const KvSweepCommand&) {}
  void operator()(const QueueDeleteCommand&) {}
  void operator()(const GroupDeleteCommand&) {}
  void operator()(const GarbageCommand&) {}
  void operator()(const BarrierCommand&) {}
  void operator()(const TraceCommand&) {}
  void operator()(const SubscribeCommand&) {}
  void operator()(const StreamsRegisterCommand&) {}
  void operator()(const FlagCommand&) {}
  void operator()(const QuotaCommand&) {}
  void operator()(const EphemeralConfigureCommand&) {}
  void operator()(const EphemeralDeleteCommand&) {}
  void operator()(const TenantPurgeCommand&) {}

 private:
  void cold_data(const ColdData& cold) {
    for (const ColdStart& start : cold.starts) {
      within("the offset of a cold start", start.offset, 0);
      within("the timestamp of a cold start", start.timestamp, 0);
    }
    for (const auto& [key, append] : cold.appends) {
      within("the base of a cold append", key.base, 0);
      within("the end of a cold append", append.end, key.base);
      if (!problem_.empty()) return;
      const auto count = static_cast<std::uint64_t>(append.end - key.base) + 1;
      const std::size_t bytes = append.hashes.size();
      require(bytes == 0 || (bytes % kHashBytes == 0 && bytes / kHashBytes == count),
              "a cold append needs one hash per message, or none");
    }
  }

  void require(bool holds, std::string_view problem) {
    if (!holds && problem_.empty()) problem_ = problem;
  }
  void within(std::string_view name, std::int64_t value, std::int64_t min, std::int64_t max = kMagnitudeMax) {
    if (value < min || value > max)
      require(false, fmt::format("{} is {}, outside {} to {}", name, value, min, max));
  }

  std::string problem_;
};

}  // namespace

Status check_command(const Command& command) {
  if (!Uuid::parse(command.tenant)) return Error{Errc::invalid, "command: the tenant is not a UUID"};
  CommandCheck check;
  std::visit(check, command.body);
  if (check.problem().empty()) return {};
  return Error{Errc::invalid, "command: " + check.problem()};
}

}  // namespace queen::machine::detail
