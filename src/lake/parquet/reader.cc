// Reads Queen's Parquet objects row by row, buffering one page per column.
#include <fmt/format.h>

#include <utility>

#include "lake/detail/readers.h"
#include "lake/parquet/chunk_reader.h"
#include "lake/parquet/parquet_meta.h"

namespace queen::lake {
namespace {

constexpr std::size_t kTailBytes = sizeof(std::uint32_t) + kMagic.size();

class RowGroupReader {
 public:
  RowGroupReader(Codec codec, const RowGroupLocation& location, BytesView object)
      : partition_(pages(codec, location, object, Column::partition), Nulls::never),
        offset_(pages(codec, location, object, Column::offset)),
        transaction_id_(pages(codec, location, object, Column::transaction_id), Nulls::never),
        ts_(pages(codec, location, object, Column::ts)),
        payload_(pages(codec, location, object, Column::payload), Nulls::allowed),
        rows_left_(location.rows) {}

  std::uint64_t rows_left() const { return rows_left_; }

  Result<ReadRecord> next() {
    const auto partition = partition_.next();
    if (!partition) return partition.error();
    const auto offset = offset_.next();
    if (!offset) return offset.error();
    const auto transaction_id = transaction_id_.next();
    if (!transaction_id) return transaction_id.error();
    const auto ts = ts_.next();
    if (!ts) return ts.error();
    const auto payload = payload_.next();
    if (!payload) return payload.error();
    if (*offset < 0) return Error{Errc::corrupt, fmt::format("negative record offset {}", *offset)};
    ReadRecord record{std::string(**partition), static_cast<std::uint64_t>(*offset),
                      std::string(**transaction_id), *ts, std::nullopt};
    if (*payload) record.payload.emplace(**payload);
    if (--rows_left_ > 0) return record;
    if (auto whole = done(); !whole) return std::move(whole).error();
    return record;
  }

 private:
  static PageReader pages(Codec codec, const RowGroupLocation& location, BytesView object, Column column) {
    const ChunkLocation& chunk = location.chunks[static_cast<std::size_t>(column)];
    return {codec, object.substr(chunk.at, chunk.stored_bytes), location.rows};
  }

  Status done() const {
    for (const Status& status :
         {partition_.done(), offset_.done(), transaction_id_.done(), ts_.done(), payload_.done()})
      if (!status) return status;
    return {};
  }

  TextReader partition_;
  Int64Reader offset_;
  TextReader transaction_id_;
  Int64Reader ts_;
  TextReader payload_;
  std::uint64_t rows_left_;
};

class ParquetReader final : public RecordReader {
 public:
  ParquetReader(BytesView object, FileLayout layout) : object_(object), layout_(std::move(layout)) {}

  Result<std::optional<ReadRecord>> next() override {
    if (failed_) return *failed_;
    if (!group_ || group_->rows_left() == 0) {
      if (next_group_ == layout_.row_groups.size()) return std::nullopt;
      group_ = std::make_unique<RowGroupReader>(layout_.codec, layout_.row_groups[next_group_++], object_);
    }
    auto record = group_->next();
    if (!record) {
      failed_ = record.error();
      return *failed_;
    }
    return std::optional(*std::move(record));
  }

 private:
  const BytesView object_;
  const FileLayout layout_;
  std::size_t next_group_ = 0;
  std::unique_ptr<RowGroupReader> group_;
  std::optional<Error> failed_;
};

}  // namespace

Result<std::unique_ptr<RecordReader>> open_parquet(BytesView object) {
  const bool framed =
      object.size() >= kMagic.size() + kTailBytes && object.starts_with(kMagic) && object.ends_with(kMagic);
  if (!framed) return Error{Errc::corrupt, "not a Parquet file: missing PAR1 magic"};
  const BytesView body = object.substr(0, object.size() - kTailBytes);
  const auto footer_bytes = load_le<std::uint32_t>(object.data() + body.size());
  if (footer_bytes > body.size() - kMagic.size())
    return Error{Errc::corrupt, fmt::format("footer of {} bytes does not fit in an object of {} bytes",
                                            footer_bytes, object.size())};
  const std::size_t pages_end = body.size() - footer_bytes;
  auto layout = decode_footer(body.substr(pages_end), pages_end);
  if (!layout) return std::move(layout).error();
  return std::unique_ptr<RecordReader>(std::make_unique<ParquetReader>(object, *std::move(layout)));
}

}  // namespace queen::lake
