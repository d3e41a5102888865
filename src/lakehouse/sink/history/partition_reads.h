// Finds and reads the messages of named partitions in a lake. See broker::LakeReader for the results.
#pragma once

#include "broker/history/lake_reader.h"
#include "sink/history/lake_view.h"

namespace queen::sink {

// Both borrow their arguments until they end. Errors: those of LakeView; not_found also for a lost range.
Task<std::vector<Result<broker::LakeMessages>>> read_ranges(LakeView& view,
                                                            std::span<const broker::LakeRange> ranges,
                                                            std::uint64_t bytes_max);
Task<Result<broker::LakeOffset>> find_first(LakeView& view, const broker::LakeRange& range);

// Returns the part of a run of DecodedRows that is within `times`.
std::span<const broker::Message> messages_within(std::span<const broker::Message> run, TimeSpan times);

}  // namespace queen::sink
