// Writes each record as a row of five columns (docs/formats/lake.md, "Parquet"). Only the current page of
// each column is held uncompressed.
#include <fmt/format.h>

#include <limits>
#include <utility>

#include "base/invariant.h"
#include "lake/detail/record_rules.h"
#include "lake/detail/writers.h"
#include "lake/parquet/columns.h"
#include "lake/parquet/parquet_meta.h"

namespace queen::lake {
namespace {

// Accumulates the rows of the current row group.
class RowGroupBuilder {
 public:
  explicit RowGroupBuilder(Codec codec) : compressor_(codec) {}

  std::uint64_t rows() const { return rows_; }

  void add(const Record& record, BytesView payload) {
    partition_.push(record.partition);
    offset_.push(static_cast<std::int64_t>(record.offset));
    transaction_id_.push(record.transaction_id);
    ts_.push(record.ts);
    if (is_null(record)) {
      payload_.push_null();
    } else {
      payload_.push(payload);
    }
    ++rows_;
  }

  // Appends the row group, which must not be empty, to `object` and starts a new one. Errors: unavailable.
  Result<RowGroupInfo> close(Bytes& object) {
    RowGroupInfo group;
    group.rows = std::exchange(rows_, 0);
    for (const Column column : kAllColumns) {
      auto chunk = finish(column, object);
      if (!chunk) return std::move(chunk).error();
      group.chunks[static_cast<std::size_t>(column)] = *std::move(chunk);
    }
    return group;
  }

 private:
  Result<ChunkInfo> finish(Column column, Bytes& object) {
    switch (column) {
      case Column::partition:
        return partition_.finish(object);
      case Column::offset:
        return offset_.finish(object);
      case Column::transaction_id:
        return transaction_id_.finish(object);
      case Column::ts:
        return ts_.finish(object);
      case Column::payload:
        break;
    }
    return payload_.finish(object);
  }

  PageCompressor compressor_;
  DictionaryColumn partition_{compressor_};
  Int64Column offset_{compressor_};
  TextColumn transaction_id_{compressor_, Nulls::never};
  Int64Column ts_{compressor_};
  TextColumn payload_{compressor_, Nulls::allowed};
  std::uint64_t rows_ = 0;
};

class ParquetWriter final : public RecordWriter {
 public:
  ParquetWriter(Codec codec, Origin origin, RowGroupLimits limits)
      : limits_(limits), group_(codec), object_(kMagic) {
    info_.codec = codec;
    info_.origin = std::move(origin);
  }

  Status push(const Record& record) override {
    if (finished_) return invalid_record(record, "was pushed into a finished object");
    if (auto ordered = order_.check(record); !ordered) return ordered;
    const BytesView payload = payload_text(record);
    if (auto fits = check_sizes(record, payload); !fits) return fits;
    if (auto flushed = flush_if_full(bytes_of(record, payload)); !flushed) return flushed;
    group_.add(record, payload);
    order_.advance(record);
    ++records_;
    return {};
  }

  Result<Bytes> finish() override {
    if (finished_) return Error{Errc::invalid, "the object is already finished"};
    finished_ = true;
    if (auto closed = close_row_group(); !closed) return std::move(closed).error();
    const Bytes footer = encode_footer(info_);
    object_ += footer;
    append_le(object_, static_cast<std::uint32_t>(footer.size()));
    object_ += kMagic;
    return std::move(object_);
  }

  std::uint64_t records() const override { return records_; }

 private:
  // Returns the payload as JSON. Raw bytes are quoted into `quoted_`.
  BytesView payload_text(const Record& record) {
    if (record.payload_kind != Payload::raw_bytes) return record.payload;
    quoted_.clear();
    append_raw_as_json(quoted_, record.payload);
    return quoted_;
  }

  static std::uint64_t bytes_of(const Record& record, BytesView payload) {
    constexpr std::uint64_t kNumbers = 2 * sizeof(std::int64_t) + 3 * sizeof(std::uint32_t);
    return kNumbers + record.partition.size() + record.transaction_id.size() + payload.size();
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

  Status flush_if_full(std::uint64_t record_bytes) {
    const bool full =
        group_.rows() >= limits_.rows || (group_.rows() > 0 && group_bytes_ + record_bytes > limits_.bytes);
    if (full) {
      if (auto closed = close_row_group(); !closed) return closed;
    }
    group_bytes_ += record_bytes;
    return {};
  }

  // After an error the writer is unusable.
  Status close_row_group() {
    if (group_.rows() == 0) return {};
    auto closed = group_.close(object_);
    if (!closed) {
      finished_ = true;
      return std::move(closed).error();
    }
    info_.row_groups.push_back(*std::move(closed));
    group_bytes_ = 0;
    return {};
  }

  const RowGroupLimits limits_;
  RowGroupBuilder group_;
  std::uint64_t group_bytes_ = 0;
  RecordOrder order_;
  std::uint64_t records_ = 0;
  bool finished_ = false;
  std::string quoted_;
  FileInfo info_;
  Bytes object_;
};

}  // namespace

std::unique_ptr<RecordWriter> make_parquet_writer(Codec codec, Origin origin, RowGroupLimits limits) {
  INVARIANT(limits.rows > 0 && limits.rows <= kRowGroupRowsMax, "row groups of {} rows", limits.rows);
  return std::make_unique<ParquetWriter>(codec, std::move(origin), limits);
}

}  // namespace queen::lake
