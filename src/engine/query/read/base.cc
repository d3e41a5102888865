// The reads of Reader in the base of a compacted partition (docs/internals/compaction.md).
//
// A pass of the log cleaner can end at any time during a read. It replaces the base and raises log_start in
// one entry, after which the old base and the cleaned part of the log may be deleted. A read that fails
// therefore looks at the partition again: if the base or log_start has changed, it starts over, and otherwise
// the failure is damage.
#include "query/read/base_block.h"
#include "query/read/reader.h"
#include "store/schema/tables.h"

namespace queen::query {
namespace {

// Returns the first records within `offsets` that compaction has kept, up to `count_max` records and
// `bytes_max` bytes of payloads. The first record is returned whatever its size.
Result<qlog::ReadBatch> read_survivors(qlog::QueueLogs& logs, LogId log, const store::BaseRow& base,
                                       OffsetRange offsets, std::uint64_t bytes_max, std::size_t count_max) {
  qlog::ReadBatch out;
  std::uint64_t bytes = 0;
  for (std::int64_t next = offsets.first; next <= std::min(offsets.last, base.blocks.last_offset);) {
    const auto block = read_block(logs, log, base.blocks, next);
    if (!block && out.messages.empty()) return block.error();
    if (!block) break;  // return the records read so far; the next read reports the error
    for (const Survivor& one : block->survivors) {
      if (one.offset < next || base.hides(one.offset, one.created_at)) continue;

      bytes += std::max<std::uint64_t>(one.frame.payload.size(), 1);
      if (one.offset > offsets.last) return out;
      if (!out.messages.empty() && (bytes > bytes_max || out.messages.size() == count_max)) return out;

      // The result may be sent as one Kafka record batch, which stores each offset as a 32-bit distance from
      // the first, so the span of offsets is limited.
      if (out.messages.empty()) offsets.last = std::min(offsets.last, one.offset + (INT32_MAX - 1));
      if (out.buffers.empty() || out.buffers.back() != block->buffers.back())
        out.buffers.insert(out.buffers.end(), block->buffers.begin(), block->buffers.end());
      out.messages.push_back({.offset = static_cast<std::uint64_t>(one.offset),
                              .created_at = one.created_at,
                              .frame = one.frame});
    }
    next = block->survivors.back().offset + 1;
  }
  return out;
}

// Returns the first compacted record at or after `time_us` that has not been removed. Times ascend with
// offsets, so this is a binary search over the blocks that hold the compacted records.
Result<std::optional<Reader::Position>> search_base(qlog::QueueLogs& logs, LogId log,
                                                    const store::BaseRow& base, std::int64_t time_us) {
  std::optional<Reader::Position> found;
  const store::BlockChain& chain = base.blocks;
  const auto is_wanted = [&](const Survivor& one) {
    return one.created_at >= time_us && !base.hides(one.offset, one.created_at);
  };
  if (time_us > chain.newest_at) return found;

  for (std::int64_t low = 0, high = chain.last_offset; low <= high;) {
    const auto block = read_block(logs, log, chain, low + (high - low) / 2);
    if (!block) return block.error();

    const auto first = std::ranges::find_if(block->survivors, is_wanted);
    if (first == block->survivors.end()) {
      low = block->survivors.back().offset + 1;
    } else {
      found = {static_cast<std::uint64_t>(first->offset), first->created_at};
      high = block->previous;
    }
  }
  return found;
}

}  // namespace

// Returns the partition's offsets `at`, extended to include its compacted records (its base) if any of them
// may be read.
std::optional<Reader::Offsets> Reader::with_base(const store::View& view, std::optional<Offsets> at) {
  if (!at || at->log_start == 0) return at;
  // With readBeyondRetention the earlier offsets are in the lake, for a fetch as for a pop. The partition may
  // still have a base, in which no record has survived.
  if (at->first_readable < at->log_start) return at;

  const auto base = store::kBases.get(view, at->pid);
  if (!base || std::cmp_equal(base->start, at->log_start)) return at;
  at->base = std::make_shared<const store::BaseRow>(*base);
  at->first_readable = static_cast<std::uint64_t>(base->start);
  return at;
}

// Reloads `at`, the partition's offset bounds that a running read uses, and returns whether its compacted
// records or its start in the log have changed. The end offset normally stays, so that the read returns no
// messages pushed since it began. It advances if compaction has reached it, because newer records with the
// same keys may then have replaced all those below it.
bool Reader::renew(std::optional<Offsets>& at) const {
  const Offsets old = *at;
  const auto view = store_.read();
  at = with_base(view, offsets_in(view, old.pid));
  if (!at) return true;

  const bool base_changed =
      !at->base != !old.base || (at->base && at->base->blocks.pid != old.base->blocks.pid);
  const bool changed = at->log_start != old.log_start || base_changed;
  if (at->base && at->log_start >= old.end) return changed;

  at->end = old.end;
  at->first_readable = std::min(at->first_readable, at->end);
  at->log_start = std::min(at->log_start, at->end);
  return changed;
}

// Reads a partition from the offset `from`: from its compacted records if `from` is below the log's start,
// and otherwise from the log. If no compacted record is at or after `from`, the read continues at the log's
// start.
Result<std::optional<qlog::ReadBatch>> Reader::read_with_base(std::optional<Offsets>& at, std::uint64_t from,
                                                              qlog::ReadLimits limits) const {
  while (at && from >= at->first_readable) {
    const bool in_base = at->base && from < at->log_start;
    if (in_base) {
      const OffsetRange offsets{static_cast<std::int64_t>(from), static_cast<std::int64_t>(at->end) - 1};
      auto batch = read_survivors(logs_, log_of(at->pid, at->queue_id), *at->base, offsets,
                                  limits.payload_bytes_max, limits.messages_max);
      if (!batch && renew(at)) continue;
      if (!batch) return batch.error();
      if (!batch->messages.empty()) return std::optional(*std::move(batch));
    }

    limits.end_offset = at->end;
    limits.batches_from = std::max(limits.batches_from, at->log_start);
    auto batch = read_log(at, in_base ? at->log_start : from, limits);
    if (!batch || *batch || !at) return batch;

    // The start of the log has moved past the requested offset. If compaction moved it, the records are now
    // among the compacted ones, so refresh the offsets and try again.
    renew(at);
    if (at && !at->base) break;
  }
  return std::optional<qlog::ReadBatch>();
}

// Returns the first compacted record at or after `time_us`, or else `in_log`, the result of the same search
// in the uncompacted log. The log must have been searched first: records move only from the log to the
// compacted part, so in this order none is missed.
Result<Reader::Position> Reader::earlier_in_base(std::optional<Offsets> at, std::int64_t time_us,
                                                 Position in_log) const {
  for (renew(at); at && at->base;) {
    const auto found = search_base(logs_, log_of(at->pid, at->queue_id), *at->base, time_us);
    if (found) return found->value_or(in_log);
    if (!renew(at)) return found.error();
  }
  return in_log;
}

}  // namespace queen::query
