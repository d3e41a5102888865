#include "sim/models/deleted_partitions.h"

#include "sim/models/message_model.h"

namespace queen::sim {

PartitionIncarnation& DeletedPartitions::extend_to(const Uuid& id, const std::string& partition,
                                                   std::uint64_t end) {
  PartitionIncarnation& incarnation = incarnations_[id.str()];
  incarnation.partition = partition;
  while (incarnation.records.size() < end)
    incarnation.records.push_back(
        {incarnation.records.size(), INT64_MAX, "", "", RecordState::deleted, false});
  return incarnation;
}

void DeletedPartitions::discovered(const sink::ChangedRow& row) {
  PartitionIncarnation& incarnation =
      extend_to(row.id, row.name, static_cast<std::uint64_t>(row.last_offset + 1));
  incarnation.created_at = row.created_at;
  for (LakeRecord& record : incarnation.records)
    if (static_cast<std::int64_t>(record.offset) <= row.last_offset)
      record.ts = std::min(record.ts, row.last_write_at);
}

void DeletedPartitions::read(const Uuid& id, const std::string& partition, const sink::RecordView& record) {
  PartitionIncarnation& incarnation = extend_to(id, partition, record.offset + 1);
  incarnation.records.at(record.offset) = {record.offset, record.ts, std::string(record.transaction_id),
                                           payload_of(record.transaction_id), RecordState::deleted};
}

std::vector<PartitionIncarnation> DeletedPartitions::without(const std::vector<Uuid>& living) const {
  auto past = incarnations_;
  for (const Uuid& id : living) past.erase(id.str());
  std::vector<PartitionIncarnation> out;
  for (auto& [id, incarnation] : past) out.push_back(std::move(incarnation));
  return out;
}

}  // namespace queen::sim
