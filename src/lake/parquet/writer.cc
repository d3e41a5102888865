// Turns records into rows and decides where batches and row groups end (docs/formats/lake.md, "Parquet").
// Those boundaries depend on the records alone, which makes the output deterministic.
#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <utility>

#include "base/invariant.h"
#include "lake/detail/record_rules.h"
#include "lake/detail/writers.h"
#include "lake/parquet/exceptions.h"
#include "lake/parquet/file_encoder.h"
#include "lake/typed/extractor.h"

namespace queen::lake {
namespace {

constexpr std::size_t kFixedColumns = std::size(kFixedColumnNames);

// The size of a row for the limits: its strings and, per cell, the size of a number.
std::uint64_t bytes_of(std::span<const Cell> row) {
  std::uint64_t bytes = row.size() * sizeof(std::int64_t);
  for (const Cell& cell : row)
    if (const auto* text = std::get_if<BytesView>(&cell)) bytes += text->size();
  return bytes;
}

// Holds rows, with copies of their strings, until they fill a batch.
class Batcher {
 public:
  Batcher(Codec codec, Origin origin, const Columns& columns, RowGroupLimits limits)
      : limits_(limits), file_(codec, std::move(origin), columns) {}

  void add(std::span<const Cell> row) {
    const std::uint64_t bytes = bytes_of(row);
    if (group_rows_ == limits_.rows || group_bytes_ + bytes > limits_.bytes) {
      flush();
      file_.close_row_group();
      group_rows_ = group_bytes_ = 0;
    }
    ++group_rows_;
    group_bytes_ += bytes;
    if (batch_bytes_ + bytes > kBatchBytesMax) flush();
    if (bytes > kBatchBytesMax) return file_.write_batch(row);
    batch_bytes_ += bytes;
    cells_.insert(cells_.end(), row.begin(), row.end());
    for (Cell& cell : std::span(cells_).last(row.size()))
      if (auto* text = std::get_if<BytesView>(&cell)) *text = copy_of(*text);
  }

  Bytes finish() {
    flush();
    return file_.finish();
  }

 private:
  BytesView copy_of(BytesView text) {
    char* const copy = strings_.get() + string_bytes_;
    string_bytes_ += text.copy(copy, text.size());
    return {copy, text.size()};
  }

  void flush() {
    if (cells_.empty()) return;
    file_.write_batch(cells_);
    cells_.clear();
    string_bytes_ = 0;
    batch_bytes_ = 0;
  }

  const RowGroupLimits limits_;
  FileEncoder file_;
  std::uint64_t group_rows_ = 0, group_bytes_ = 0, batch_bytes_ = 0;
  std::vector<Cell> cells_;
  const std::unique_ptr<char[]> strings_ = std::make_unique_for_overwrite<char[]>(kBatchBytesMax);
  std::size_t string_bytes_ = 0;
};

class ParquetWriter final : public RecordWriter {
 public:
  ParquetWriter(Codec codec, Origin origin, RowGroupLimits limits, const Columns& columns)
      : batcher_(codec, std::move(origin), columns, limits),
        extractor_(columns),
        row_(kFixedColumns + columns.size()) {}

  Status push(const Record& record) override {
    if (finished_) return invalid_record(record, "was pushed into a finished object");
    if (auto ordered = order_.check(record); !ordered) return ordered;
    const BytesView payload = payload_text(record);
    if (auto fits = check_sizes(record, payload); !fits) return fits;
    auto added = catch_parquet(Errc::unavailable, [&] {
      fill_row(record, payload);
      batcher_.add(row_);
      return Status();
    });
    finished_ = !added;
    if (!added) return added;
    order_.advance(record);
    ++records_;
    return {};
  }

  Result<Bytes> finish() override {
    if (finished_) return Error{Errc::invalid, "the object is already finished"};
    finished_ = true;
    return catch_parquet(Errc::unavailable, [&] { return Result<Bytes>(batcher_.finish()); });
  }

  std::uint64_t records() const override { return records_; }
  std::vector<std::uint64_t> misfits() const override { return extractor_.misfits(); }

 private:
  void fill_row(const Record& record, BytesView payload) {
    row_[kPartitionFieldId - 1] = record.partition;
    row_[kOffsetFieldId - 1] = static_cast<std::int64_t>(record.offset);
    row_[kTransactionIdFieldId - 1] = record.transaction_id;
    row_[kTsFieldId - 1] = record.ts;
    row_[kPayloadFieldId - 1] = payload.empty() ? Cell() : Cell(payload);
    extractor_.extract(payload, record.payload_kind, std::span(row_).subspan(kFixedColumns));
  }

  // Returns the payload as JSON, or nothing for NULL. Raw bytes are quoted into `quoted_`.
  BytesView payload_text(const Record& record) {
    if (is_null(record)) return {};
    if (record.payload_kind == Payload::json) return record.payload;
    quoted_.clear();
    append_raw_as_json(quoted_, record.payload);
    return quoted_;
  }

  static Status check_sizes(const Record& record, BytesView payload) {
    if (record.offset > static_cast<std::uint64_t>(std::numeric_limits<std::int64_t>::max()))
      return invalid_record(record, "exceeds the maximum Parquet offset (2^63 - 1)");
    for (const BytesView text : {record.partition, record.transaction_id, payload})
      if (text.size() > kValueBytesMax)
        return invalid_record(
            record, fmt::format("has a value of {} bytes; the limit is {}", text.size(), kValueBytesMax));
    return {};
  }

  Batcher batcher_;
  Extractor extractor_;
  std::vector<Cell> row_;
  RecordOrder order_;
  std::uint64_t records_ = 0;
  bool finished_ = false;
  std::string quoted_;
};

}  // namespace

std::unique_ptr<RecordWriter> make_parquet_writer(Codec codec, Origin origin, RowGroupLimits limits,
                                                  const Columns& columns) {
  INVARIANT(limits.rows > 0 && limits.rows <= kRowGroupRowsMax, "row groups of {} rows", limits.rows);
  INVARIANT(validate_columns(columns).has_value(), "invalid columns {}", encode_columns(columns));
  return std::make_unique<ParquetWriter>(codec, std::move(origin), limits, columns);
}

}  // namespace queen::lake
