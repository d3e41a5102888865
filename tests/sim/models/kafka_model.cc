#include "sim/models/kafka_model.h"

#include "broker/query/state/state_reads.h"
#include "store/typed/lookups.h"

namespace queen::sim {
namespace {

using FoundRecords = std::set<const KafkaModel::Record*>;

void check_kafka_log(const KafkaModel& model, const PartitionName& where, const PartitionRead& log,
                     FoundRecords& found, Trace& trace) {
  const KafkaModel::Start& start = model.partitions.at(where);
  if (std::cmp_less(log.log_start, start.min) || std::cmp_greater(log.log_start, start.max))
    trace.violate("DeleteRecords is exact", "{}/{} starts at {}", where.queue, where.partition,
                  log.log_start);
  std::map<std::uint32_t, std::size_t> last;  // by producer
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
  }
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
