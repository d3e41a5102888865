// The column `_headers`, a list that Parquet stores as two leaves with repetition and definition levels.
// Source: https://parquet.apache.org/docs/file-format/nestedencoding/. All functions may throw
// (exceptions.h).
#pragma once

#include <parquet/column_reader.h>
#include <parquet/column_writer.h>

#include <span>

#include "base/message_content.h"

namespace queen::lake {

// Writes the names or the values of each row's headers, depending on which of the two `leaf` is.
void write_headers(parquet::ColumnWriter& leaf, std::span<const MessageHeaders> rows);

// Reads the untrusted leaves of one row group, which must outlive it. Not thread-safe.
class HeaderColumnReader {
 public:
  HeaderColumnReader(parquet::ColumnReader& names, parquet::ColumnReader& values);

  // Returns the headers of the next row, which are valid until the next call.
  MessageHeaders next();
  bool at_end() const { return !name_; }

 private:
  struct Entry {
    std::int16_t definition = 0, repetition = 0;
    std::optional<BytesView> bytes;  // valid until its leaf is read again
  };
  static std::optional<Entry> read_entry(parquet::ColumnReader& leaf);
  void advance();

  parquet::ColumnReader& names_;
  parquet::ColumnReader& values_;
  std::optional<Entry> name_, value_;  // read ahead, because only the next entry shows where a row ends
  Bytes encoded_;
};

}  // namespace queen::lake
