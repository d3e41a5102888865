#include "sim/models/kafka_model.h"

#include "query/state/state_reads.h"
#include "store/typed/lookups.h"

namespace queen::sim {
namespace {

using FoundRecords = std::set<const KafkaModel::Record*>;

using RecordsByOffset = std::map<std::int64_t, const KafkaModel::Record*>;

// `records` lacks those that were deleted without having been acknowledged.
void check_lookup(const KafkaModel::Lookup& lookup, const RecordsByOffset& records, Trace& trace) {
  const bool highest = lookup.wanted_ms == KafkaModel::Lookup::kMaxTimestamp;
  const auto found = records.find(lookup.offset);
  bool right = lookup.offset < 0 || (lookup.offset >= lookup.start.min && lookup.time_ms >= lookup.wanted_ms);
  if (lookup.offset >= lookup.start.max) right = right && found != records.end();
  if (found != records.end()) right = right && found->second->time_ms == lookup.time_ms;
  for (const auto& [offset, record] : records) {
    if (offset < lookup.start.max) continue;
    const bool existed = offset < lookup.end_min;
    if (lookup.offset < 0 ? existed : offset < lookup.offset)
      right = right && record->time_ms < (highest ? lookup.time_ms : lookup.wanted_ms);
    if (highest && existed) right = right && record->time_ms <= lookup.time_ms;
  }
  if (!right)
    trace.violate("ListOffsets goes by the time of records", "{}/{} at {}: offset {} with time {}",
                  lookup.where.queue, lookup.where.partition, lookup.wanted_ms, lookup.offset,
                  lookup.time_ms);
}

void check_kafka_log(const KafkaModel& model, const PartitionName& where, const PartitionRead& log,
                     FoundRecords& found, Trace& trace) {
  const KafkaModel::Start& start = model.partitions.at(where);
  if (std::cmp_less(log.log_start, start.min) || std::cmp_greater(log.log_start, start.max))
    trace.violate("DeleteRecords is exact", "{}/{} starts at {}", where.queue, where.partition,
                  log.log_start);
  std::map<std::uint32_t, std::size_t> last;  // by producer
  std::map<std::size_t, std::int64_t> told;   // by unit
  RecordsByOffset by_offset;
  for (const auto& [payload, record] : model.records)
    if (record.where == where && record.offset >= 0) by_offset[record.offset] = &record;
  for (const LogRecord& stored : log.records) {
    const std::string at = fmt::format("{}/{} offset {}", where.queue, where.partition, stored.offset);
    const auto known = model.records.find(stored.payload);
    if (known == model.records.end() || known->second.where != where)
      return trace.violate("records keep their bytes", "{}", at);
    const KafkaModel::Record& record = known->second;
    if (!found.insert(&record).second) return trace.violate("records are stored once", "{}", at);
    if (std::exchange(last[record.producer], record.number) > record.number)
      return trace.violate("records are stored in order", "{}", at);
    if (record.offset >= 0 && std::cmp_not_equal(record.offset, stored.offset))
      return trace.violate("Produce returns the offset", "{}, not {}", at, record.offset);
    const std::int64_t before =
        std::exchange(told.try_emplace(record.unit, -1).first->second, record.offset_min);
    if (std::cmp_greater(record.offset_min, stored.offset) || (before >= 0 && before >= record.offset_min))
      return trace.violate("a transaction's offsets are rising lower bounds", "{} was {}", at,
                           record.offset_min);
    by_offset[static_cast<std::int64_t>(stored.offset)] = &record;
  }
  for (const KafkaModel::Lookup& lookup : model.lookups)
    if (lookup.where == where) check_lookup(lookup, by_offset, trace);
}

std::int64_t committed_offset(SimNode& node, const std::string& group) {
  const auto rows = node.broker().queries().state().rows().read();
  const auto pid =
      store::pid_of(rows, kDefaultTenant, KafkaModel::kOffsetsOf.queue, KafkaModel::kOffsetsOf.partition);
  const auto cursor = store::cursor_of(rows, pid.value_or(Pid{}), group);
  return cursor ? cursor->committed + 1 : -1;
}

}  // namespace

void KafkaModel::check(SimNode& node, MessageModel& reader, Trace& trace) const {
  FoundRecords found;
  for (const auto& [where, start] : partitions) {
    const auto log = reader.read(node, where);
    if (!log) return;
    check_kafka_log(*this, where, *log, found, trace);
  }
  std::map<std::size_t, bool> stored;  // by unit
  for (const auto& [payload, record] : records) {
    const bool present = found.contains(&record);
    if (!present && record.offset >= 0 && record.offset < partitions.at(record.where).max) continue;
    if (units[record.unit].fate == (present ? Fate::aborted : Fate::stored))
      return trace.violate(present ? "aborted records are not stored" : "acknowledged records are stored",
                           "record {} of unit {}", record.number, record.unit);
    if (stored.try_emplace(record.unit, present).first->second != present)
      return trace.violate("batches and transactions are atomic", "unit {}", record.unit);
  }
  std::map<std::string, std::int64_t> offsets;
  for (const auto& [unit, present] : stored) {
    if (units[unit].group.empty()) continue;
    std::int64_t& offset = offsets.try_emplace(units[unit].group, -1).first->second;
    if (present) offset = static_cast<std::int64_t>(unit);
  }
  for (const auto& [group, offset] : offsets)
    if (const std::int64_t actual = committed_offset(node, group); actual != offset)
      trace.violate("offsets commit with their records", "{} has {}, not {}", group, actual, offset);
}

}  // namespace queen::sim
