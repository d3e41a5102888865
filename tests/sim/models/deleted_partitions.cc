#include "sim/models/deleted_partitions.h"

#include "sim/models/message_model.h"

namespace queen::sim {

PartitionLife& PastLives::reach(const Uuid& id, const std::string& partition, std::uint64_t end) {
  PartitionLife& life = lives_[id.str()];
  life.partition = partition;
  while (life.records.size() < end)
    life.records.push_back({life.records.size(), INT64_MAX, "", "", Fate::deleted, false});
  return life;
}

void PastLives::named(const sink::ChangedRow& row) {
  PartitionLife& life = reach(row.id.value(), row.name, static_cast<std::uint64_t>(row.last_offset + 1));
  life.created_at = row.created_at;
  for (LakeRecord& record : life.records)
    if (static_cast<std::int64_t>(record.offset) <= row.last_offset)
      record.ts = std::min(record.ts, row.last_write_at);
}

void PastLives::read(const std::string& partition, const sink::FetchedEntry& entry) {
  if (!entry.id) return;
  PartitionLife& life = reach(*entry.id, partition, entry.high_watermark);
  for (const sink::RecordView record : entry.records)
    life.records.at(record.offset) = {record.offset, record.ts, std::string(record.transaction_id),
                                      payload_of(record.transaction_id), Fate::deleted};
}

std::vector<PartitionLife> PastLives::without(const std::vector<Uuid>& living) const {
  auto past = lives_;
  for (const Uuid& id : living) past.erase(id.str());
  std::vector<PartitionLife> out;
  for (auto& [id, life] : past) out.push_back(std::move(life));
  return out;
}

}  // namespace queen::sim
