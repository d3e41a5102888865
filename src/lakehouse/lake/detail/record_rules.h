// Record ordering and payload encoding rules shared by all formats.
#pragma once

#include <string>

#include "base/bytes.h"
#include "base/message_content.h"
#include "base/result.h"
#include "lake/record_writer.h"

namespace queen::lake {

// Returns an `invalid` error that names the record's partition and offset.
Error invalid_record(const Record& record, std::string_view why);

// Validates each record's order against the previous record.
class RecordOrder {
 public:
  // Errors: invalid, if `record` is out of order.
  Status check(const Record& record) const;
  // Makes `record` the previous record.
  void advance(const Record& record);
  // These let a writer reuse text that it formatted for the previous record.
  bool same_partition(const Record& record) const { return any_ && record.partition == partition_; }
  bool same_timestamp(const Record& record) const { return any_ && record.ts == ts_; }

 private:
  bool any_ = false;
  std::string partition_;
  std::uint64_t offset_ = 0;
  std::int64_t ts_ = 0;
};

// Returns what an object stores of the record, which it borrows. Errors: invalid (needs message columns).
Result<MessageContent> stored_content(const Record& record, MessageColumns message_columns);

// Joins the untrusted columns of a record into ReadRecord::payload. Errors: corrupt.
Result<std::optional<Bytes>> joined_payload(MessageContent content);

}  // namespace queen::lake
