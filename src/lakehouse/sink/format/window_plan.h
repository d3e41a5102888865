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
  // In offset order. If the partition was deleted and recreated, the records of the older one come first.
  RecordList records;
};

struct WindowPlan {
  WindowBounds bounds;
  std::vector<PlannedPartition> partitions;  // sorted bytewise by name; each has records
  // Offsets that were found to have left the log unread while this window's records were collected.
  std::vector<LostRange> lost;
  std::uint64_t records = 0;
  std::uint64_t weight = 0;
};

// Returns the offset ranges of all records in a window that is ready for upload.
inline OffsetRanges offsets_of(const WindowPlan& plan) {
  OffsetRanges out;
  for (const PlannedPartition& partition : plan.partitions)
    for (const RecordView record : partition.records)
      append_offset(out, partition.name, record.offset, record.ts);
  return out;
}

}  // namespace queen::sink
