#include "past_lives.h"

#include "ledger.h"

namespace queen::sim {

PartitionLife& PastLives::reach(const Uuid& id, const std::string& partition, std::uint64_t end) {
  PartitionLife& life = lives_[id.str()];
  life.partition = partition;
  while (life.records.size() < end) life.records.push_back({life.records.size(), 0, "", "", Fate::deleted});
  return life;
}

void PastLives::named(const sink::ChangedRow& row) {
  reach(row.id.value(), row.name, static_cast<std::uint64_t>(row.last_offset + 1));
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
