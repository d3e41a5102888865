// A closed window: its records in object order, ready to be written.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "sink/format/layout.h"
#include "sink/format/manifest.h"
#include "sink/model/record_list.h"

namespace queen::sink {

struct PlannedPartition {
  std::string name;
  // The partition's records to upload, in offset order. If it was deleted and recreated, the records of the
  // older partition come first.
  RecordList records;
};

struct WindowPlan {
  WindowBounds bounds;
  // The records to upload, by partition. Sorted bytewise by name, and without empty partitions.
  std::vector<PlannedPartition> partitions;
  // Offset ranges that were removed from the log before the sink could read them, as noticed while it
  // collected these records.
  std::vector<LostRange> lost;
  std::uint64_t records = 0;
  std::uint64_t weight = 0;
};

// Returns the offset ranges, by partition, of the records that the sink is about to upload as one commit.
inline OffsetRanges offsets_of(const WindowPlan& plan) {
  OffsetRanges out;
  for (const PlannedPartition& partition : plan.partitions)
    for (const RecordView record : partition.records)
      append_offset(out, partition.name, record.offset, record.ts);
  return out;
}

}  // namespace queen::sink
