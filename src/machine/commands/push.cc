// Plans a push: deduplicates messages, assigns offsets and timestamps, and creates missing queues and
// partitions.
#include "machine/commands/push.h"

#include <fmt/format.h>

#include <algorithm>
#include <unordered_set>

#include "base/table_hash.h"
#include "machine/model/effects.h"
#include "machine/plan/cycle.h"

namespace queen::machine {
namespace detail {
namespace {

constexpr std::uint32_t kBuckets = 256;

using ItemStatus = PushItemOutcome::Status;

// A batch and the rows of its destination.
struct Target {
  const Command& command;
  const PushBatch& batch;
  std::size_t ordinal = 0;  // index of the batch in its command
  bool queue_exists = false;
  std::int64_t dedup_window_us = 0;
  std::optional<Pid> pid = {};
  std::optional<store::PartitionRow> partition = {};
};

std::uint16_t bucket_of(std::string_view tenant, const PushBatch& batch) {
  Bytes name;
  name.reserve(tenant.size() + batch.queue.size() + batch.partition.size() + 2);
  name.append(tenant).append(1, '\x1F').append(batch.queue).append(1, '\x1F').append(batch.partition);
  return static_cast<std::uint16_t>(xxh3_64(name) % kBuckets);
}

// Marks items that duplicate a stored message or an earlier item. Returns the number of items to store.
std::size_t mark_duplicates(Cycle& cycle, const Target& target, PushBatchOutcome& out) {
  const PushBatch& batch = target.batch;
  auto& stored = cycle.push.stored;
  stored.assign(batch.items(), std::nullopt);
  if (target.partition && target.dedup_window_us > 0) {
    const IdQuery query{cycle.view, *target.pid, *target.partition, batch.hashes,
                        cycle.now - target.dedup_window_us};
    cycle.dedup.find(query, stored);
    cycle.push.evicted.find(query, target.command.evicted_ids, stored);
  }
  const auto& firsts = cycle.push.duplicates.find(batch.hashes);
  std::size_t kept = 0;
  for (std::size_t i = 0; i < batch.items(); ++i) {
    PushItemOutcome& item = out.items[i];
    if (stored[i]) {
      item.status = ItemStatus::duplicate;
      item.offset = *stored[i];
    } else if (firsts[i]) {
      item.status = ItemStatus::duplicate;
      item.first_in_batch = firsts[i];
    } else {
      ++kept;
    }
  }
  return kept;
}

std::shared_ptr<const StoredPayload> payload_of(const PushBatch& batch, const PushBatchOutcome& out,
                                                std::size_t kept) {
  if (kept == batch.items() && batch.stored) return batch.stored;
  auto payload = std::make_shared<StoredPayload>();
  payload->bytes.reserve(batch.frames.size());
  std::uint32_t begin = 0;
  for (std::size_t i = 0; i < batch.items(); ++i) {
    const std::uint32_t end = batch.frame_ends[i];
    if (out.items[i].status == ItemStatus::queued) payload->bytes.append(batch.frames, begin, end - begin);
    begin = end;
  }
  payload->raw_bytes = static_cast<std::uint32_t>(payload->bytes.size());
  return payload;
}

Bytes hashes_of(const PushBatch& batch, const PushBatchOutcome& out, std::size_t kept) {
  if (kept == batch.items()) return batch.hashes;
  Bytes hashes;
  hashes.reserve(kept * kHashBytes);
  for (std::size_t i = 0; i < batch.items(); ++i)
    if (out.items[i].status == ItemStatus::queued) hashes.append(batch.hashes, i * kHashBytes, kHashBytes);
  return hashes;
}

struct Destination {
  std::string queue, partition;
  std::size_t ordinal = 0;  // index in the command
};
void create_queue(Cycle& cycle, const Command& command, const Destination& destination) {
  const Uuid uuid = derived_uuid(command.request_id, "queue", destination.ordinal);
  cycle.emit(
      QueueUpsert{command.tenant, destination.queue, implicit_queue(destination.queue, uuid, cycle.now)});
}
Pid create_partition(Cycle& cycle, const Command& command, const Destination& destination) {
  const Pid pid{cycle.log.next_pid++};
  cycle.emit(PartitionCreate{pid, derived_uuid(command.request_id, "partition", destination.ordinal),
                             command.tenant, destination.queue, destination.partition,
                             std::max(cycle.now, cycle.partition_created_min)});
  return pid;
}

// Creates the queue and partition in the same entry as their first message.
void create_missing(Cycle& cycle, Target& target) {
  if (target.queue_exists && target.partition) return;
  const Destination destination{target.batch.queue, target.batch.partition, target.ordinal};
  if (!target.queue_exists) create_queue(cycle, target.command, destination);
  if (target.partition) return;
  target.pid = create_partition(cycle, target.command, destination);
  target.partition.emplace().created_at = std::max(cycle.now, cycle.partition_created_min);
}

void store_items(Cycle& cycle, Target& target, std::size_t kept, PushBatchOutcome& out) {
  create_missing(cycle, target);
  Append append;
  append.pid = *target.pid;
  append.bucket = bucket_of(target.command.tenant, target.batch);
  append.base_offset = static_cast<std::uint64_t>(target.partition->last_offset + 1);
  append.count = static_cast<std::uint32_t>(kept);
  append.created_at =
      std::max({cycle.now, target.partition->created_at, target.partition->last_created_at + 1});
  append.hashes = hashes_of(target.batch, out, kept);
  append.payload = payload_of(target.batch, out, kept);
  append.payload_bytes = append.payload->raw_bytes;
  append.queue_id = out.queue_id;
  std::uint64_t offset = append.base_offset;
  for (PushItemOutcome& item : out.items)
    if (item.status == ItemStatus::queued) item.offset = offset++;
  cycle.emit(std::move(append));
}

PushBatchOutcome plan_batch(Cycle& cycle, Target target, std::uint64_t bytes_max) {
  const PushBatch& batch = target.batch;
  INVARIANT(batch.hashes.size() == batch.items() * kHashBytes && batch.items() > 0,
            "a batch of {} items with {} bytes of hashes", batch.items(), batch.hashes.size());
  INVARIANT(batch.frame_ends.back() == batch.frames.size(), "frames end at {} of {}", batch.frame_ends.back(),
            batch.frames.size());
  PushBatchOutcome out;
  out.items.resize(batch.items());
  const QueueState& queue = *must(cycle.view.queue(target.command.tenant, batch.queue));
  out.queue_id = queue.id;
  target.queue_exists = queue.row.has_value();
  if (queue.row) target.dedup_window_us = queue.row->dedup_window_seconds * kSecondUs;
  target.pid = must(pid_of(cycle.view, target.command.tenant, batch.queue, batch.partition));
  if (target.pid) target.partition = must(partition_row(cycle.view, *target.pid));
  if (batch.weight() > bytes_max) {
    for (PushItemOutcome& item : out.items) item.status = ItemStatus::too_large;
  } else if (const std::size_t kept = mark_duplicates(cycle, target, out); kept > 0) {
    store_items(cycle, target, kept, out);
  }
  // A duplicate within the batch reports the offset just assigned to its original.
  for (PushItemOutcome& item : out.items)
    if (item.first_in_batch) item.offset = out.items[*item.first_in_batch].offset;
  out.pid = target.pid.value_or(Pid{});
  return out;
}

}  // namespace

const std::vector<std::optional<std::uint32_t>>& BatchDuplicateFinder::find(BytesView hashes) {
  const std::size_t count = hashes.size() / kHashBytes;
  firsts_.assign(count, std::nullopt);
  if (count < 2) return firsts_;
  std::size_t want = 64;
  while (want < count * 2) want *= 2;
  if (slots_.size() < want || ++round_ == 0) {
    slots_.assign(std::max(want, slots_.size()), Slot{});
    round_ = 1;
  }
  const std::size_t mask = slots_.size() - 1;
  for (std::uint32_t i = 0; i < count; ++i) {
    const BytesView hash = hashes.substr(i * kHashBytes, kHashBytes);
    std::size_t at = table_hash(hash) & mask;
    while (slots_[at].round == round_ && hashes.substr(slots_[at].index * kHashBytes, kHashBytes) != hash)
      at = (at + 1) & mask;
    if (slots_[at].round == round_)
      firsts_[i] = slots_[at].index;
    else
      slots_[at] = {round_, i};
  }
  return firsts_;
}

Pid ensure_partition(Cycle& cycle, const Command& command, std::string_view queue, std::string_view partition,
                     std::size_t ordinal) {
  const Destination destination{std::string(queue), std::string(partition), ordinal};
  if (!must(queue_row(cycle.view, command.tenant, queue))) create_queue(cycle, command, destination);
  if (const auto pid = must(pid_of(cycle.view, command.tenant, queue, partition))) return *pid;
  return create_partition(cycle, command, destination);
}

RequestResult<PushOutcome> plan(Cycle& cycle, const Command& command, const PushCommand& push) {
  // Reject the whole push rather than store plaintext in an encrypted queue.
  for (const PushBatch& batch : push.batches) {
    if (batch.encrypted) continue;
    const auto& queue = must(cycle.view.queue(command.tenant, batch.queue))->row;
    if (queue && queue->encryption_enabled)
      return RequestError{
          ErrorCode::encryption_required,
          "queue " + batch.queue +
              " is encrypted, and the payloads are not: the node has no encryption key, or it failed"};
  }
  PushOutcome out;
  out.batches.reserve(push.batches.size());
  for (std::size_t i = 0; i < push.batches.size(); ++i)
    out.batches.push_back(plan_batch(cycle, {command, push.batches[i], i}, push.batch_bytes_max));
  return out;
}

std::optional<Rollback> push_all(Cycle& cycle, const Command& command, const PushCommand& push,
                                 PushOutcome& out) {
  using Status = PushItemOutcome::Status;
  auto pushed = plan(cycle, command, push);
  if (!pushed) return Rollback{std::string(name_of(pushed.error().code)), std::move(pushed.error().error)};
  out = std::move(*pushed);
  for (std::size_t i = 0; i < out.batches.size(); ++i) {
    const std::string where = push.batches[i].partition + " of queue " + push.batches[i].queue;
    for (const PushItemOutcome& item : out.batches[i].items) {
      if (item.status == Status::too_large)
        return Rollback{"too_large", entry_limit_error("the push to partition " + where,
                                                       push.batches[i].weight(), push.batch_bytes_max)};
      if (item.status == Status::duplicate && !item.first_in_batch)
        return Rollback{"duplicate", "partition " + where + " already contains a pushed transactionId"};
    }
  }
  return std::nullopt;
}

}  // namespace detail

void PushCommand::check(CommandRules& rules) const {
  for (const PushBatch& batch : batches) {
    const auto& ends = batch.frame_ends;
    rules.require(!ends.empty() && ends.front() > 0 && ends.back() == batch.frames.size() &&
                      std::ranges::adjacent_find(ends, std::greater_equal{}) == ends.end(),
                  "frame_ends must ascend to the size of the frames");
    rules.require(batch.hashes.size() == batch.items() * kHashBytes, "a batch needs one hash per item");
    constexpr std::uint64_t kLogRecordBytesMax = 256ULL << 20;  // docs/formats/qlog.md
    rules.require(std::min(batch.weight(), batch_bytes_max) <= kLogRecordBytesMax,
                  "a batch does not fit in a log record");
  }
}

std::uint64_t PushCommand::estimated_bytes() const {
  std::uint64_t bytes = kCommandBytes;
  for (const PushBatch& batch : batches) bytes += batch.weight();
  return bytes;
}

std::optional<std::string> check_width(const PushCommand& push, PushWidth limit) {
  const auto too_many = [](std::size_t count, std::string_view what, std::size_t max) {
    return fmt::format("the request pushes to {} {} and the limit is {}; split it into smaller requests",
                       count, what, max);
  };
  if (push.batches.size() > limit.partitions)
    return too_many(push.batches.size(), "partitions", limit.partitions);
  if (push.batches.size() <= limit.queues) return std::nullopt;
  std::unordered_set<std::string_view, TableHash> queues;
  for (const PushBatch& batch : push.batches) queues.insert(batch.queue);
  if (queues.size() > limit.queues) return too_many(queues.size(), "queues", limit.queues);
  return std::nullopt;
}

}  // namespace queen::machine
