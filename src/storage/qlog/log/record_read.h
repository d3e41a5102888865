// Reads and verifies single records.
#pragma once

#include <memory>

#include "qlog/format/record.h"
#include "qlog/log/log.h"

namespace queen::qlog::detail {

// Returns a corrupt error that names the log, file and byte position.
Error damaged(const FileKey& file, std::uint64_t position, std::string_view what);

// Reads exactly `size` bytes. Errors: corrupt (the file is too short), unavailable.
Result<std::shared_ptr<const Bytes>> read_bytes(SharedState& shared, const FileKey& key,
                                                std::uint64_t position, std::uint32_t size);

struct ReadRecord {
  Record record;                        // borrows from `buffer`
  std::shared_ptr<const Bytes> buffer;  // the record's bytes; the result of a read keeps them alive too
};
// Reads the message record at `at`. Errors: corrupt (invalid, or different from the index), unavailable.
Result<ReadRecord> read_record(SharedState& shared, const FileKey& key, const IndexRecord& at);
// Reads only those sections of the record at `at` that have the messages `wanted`. Returns nullopt if it has
// no sections, or if anything is wrong; read_record() then tells what.
std::optional<DecodedMessages> read_sections(SharedState& shared, const FileKey& key, const IndexRecord& at,
                                             const MessageRange& wanted);

// Counts and logs an unreadable record, and returns the corrupt error for it.
Error report_damaged_record(SharedState& shared, const FileKey& key, std::uint64_t position);
// Counts and logs `error` if its code is corrupt. Returns it unchanged.
Error report_if_corrupt(SharedState& shared, const FileKey& key, const IndexRecord& at, Error error);

}  // namespace queen::qlog::detail
