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
  RecordList records;  // in offset order, an older incarnation first
};

struct WindowPlan {
  WindowBounds bounds;
  std::vector<PlannedPartition> partitions;  // in byte order of their names, none empty
  std::vector<LostRange> lost;               // found while this window was filled
  std::uint64_t records = 0;
  std::uint64_t weight = 0;
};

// The offsets of the plan's records.
inline OffsetRanges offsets_of(const WindowPlan& plan) {
  OffsetRanges out;
  for (const PlannedPartition& partition : plan.partitions)
    for (const RecordView record : partition.records)
      append_offset(out, partition.name, record.offset, record.ts);
  return out;
}

}  // namespace queen::sink
