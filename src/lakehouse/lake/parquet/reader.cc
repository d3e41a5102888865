// Reads Queen's Parquet objects row by row with libparquet, buffering one page per column.
#include <arrow/buffer.h>
#include <arrow/io/interfaces.h>
#include <arrow/memory_pool.h>
#include <fmt/format.h>
#include <parquet/column_page.h>
#include <parquet/column_reader.h>
#include <parquet/parquet_version.h>
#include <parquet/statistics.h>

#include <algorithm>
#include <array>
#include <utility>

#include "base/time_units.h"
#include "compression/decompress.h"
#include "lake/detail/readers.h"
#include "lake/detail/record_rules.h"
#include "lake/parquet/exceptions.h"
#include "lake/parquet/footer.h"
#include "lake/parquet/headers.h"
#include "lake/parquet/schema.h"
#include "lake/row_group.h"
#include "lake/statistics.h"
#include "lake/typed/extractor.h"

namespace queen::lake {
namespace {

// Bounds decompression, whatever size a page declares. A CappedMemoryPool compares its limit with the total
// of the pool below it, so the system pool would charge one reader for the pages of all others.
struct PagePool {
  explicit PagePool(std::int64_t bytes_max) : capped(&counted, bytes_max) {}
  arrow::ProxyMemoryPool counted{arrow::system_memory_pool()};
  arrow::CappedMemoryPool capped;
};

// Keeps the time for the pages of a row group in proportion to the rows that they yield. Otherwise each row
// could have a page that is padded up to the memory limit, or follow any number of empty pages and blocks.
struct PageCredit {
  // Pages store lengths and levels beside the values, and most for the smallest headers.
  void add_row(std::size_t row_bytes) {
    const auto earned = static_cast<std::int64_t>(8 * row_bytes + 256);
    input += earned / 16;
    output += earned;
  }
  static void take(std::int64_t& credit, std::uint64_t cost) {
    credit -= static_cast<std::int64_t>(cost);
    if (credit < 0) throw parquet::ParquetException("a row group has too many pages or blocks for its rows");
  }

  std::int64_t input;   // in the costs of compression/decompress.h
  std::int64_t output;  // in decompressed bytes
};

// A column chunk. libparquet reads each page header and each page with one call, before it decodes them.
class ChunkStream final : public arrow::io::InputStream {
 public:
  ChunkStream(BytesView bytes, parquet::Compression::type codec, PageCredit& credit)
      : bytes_(bytes), codec_(codec), credit_(credit) {}

  arrow::Status Close() override { return arrow::Status::OK(); }
  bool closed() const override { return false; }
  arrow::Result<std::int64_t> Tell() const override { return static_cast<std::int64_t>(at_); }
  arrow::Result<std::string_view> Peek(std::int64_t bytes) override { return next(bytes); }
  arrow::Result<std::int64_t> Read(std::int64_t bytes, void* out) override {
    const BytesView taken = take(bytes);
    return static_cast<std::int64_t>(taken.copy(static_cast<char*>(out), taken.size()));
  }
  arrow::Result<std::shared_ptr<arrow::Buffer>> Read(std::int64_t bytes) override {
    return std::make_shared<arrow::Buffer>(take(bytes));
  }

 private:
  BytesView next(std::int64_t bytes) const { return bytes_.substr(at_, static_cast<std::size_t>(bytes)); }
  BytesView take(std::int64_t bytes) {
    constexpr std::uint64_t kReadCost = 128;
    const BytesView taken = next(bytes);
    at_ += taken.size();
    const bool zstd = codec_ == parquet::Compression::ZSTD;
    PageCredit::take(credit_.input, kReadCost + (zstd ? compression::zstd_cost(taken) : 0));
    return taken;
  }

  const BytesView bytes_;
  const parquet::Compression::type codec_;
  PageCredit& credit_;
  std::size_t at_ = 0;
};

class CountedPages final : public parquet::PageReader {
 public:
  CountedPages(std::unique_ptr<parquet::PageReader> pages, PageCredit& credit)
      : pages_(std::move(pages)), credit_(credit) {}

  std::shared_ptr<parquet::Page> NextPage() override {
    auto page = pages_->NextPage();
    if (page) PageCredit::take(credit_.output, static_cast<std::uint64_t>(page->size()));
    return page;
  }
  void set_max_page_header_size(std::uint32_t bytes) override { pages_->set_max_page_header_size(bytes); }

 private:
  const std::unique_ptr<parquet::PageReader> pages_;
  PageCredit& credit_;
};

// Decodes one column in batches. A batch never spans two pages.
class CellReader {
 public:
  explicit CellReader(std::shared_ptr<parquet::ColumnReader> reader) : reader_(std::move(reader)) {}

  // The result is valid until the next call. Throws if a page is damaged.
  const Cell& next() {
    if (at_ == count_) refill();
    return cells_[at_++];
  }
  // Returns whether the cell that next() has returned has the levels of `cell`.
  bool has_levels_of(const LeafCell& cell) const {
    return definitions_[at_ - 1] == cell.definition && repetitions_[at_ - 1] == cell.repetition;
  }
  void check_end() {
    if (at_ < count_ || reader_->HasNext())
      throw parquet::ParquetException("column ", reader_->descr()->name(), " has more values than rows");
  }

 private:
  static constexpr std::size_t kBatchCells = 128;

  void refill() {
    switch (reader_->type()) {
      case parquet::Type::BOOLEAN:
        return read_as<parquet::BoolReader>();
      case parquet::Type::INT32:
        return read_as<parquet::Int32Reader>();
      case parquet::Type::INT64:
        return read_as<parquet::Int64Reader>();
      case parquet::Type::FLOAT:
        return read_as<parquet::FloatReader>();
      case parquet::Type::DOUBLE:
        return read_as<parquet::DoubleReader>();
      case parquet::Type::FIXED_LEN_BYTE_ARRAY:
        return read_as<parquet::FixedLenByteArrayReader>([&](parquet::FixedLenByteArray value) {
          return BytesView(reinterpret_cast<const char*>(value.ptr),
                           static_cast<std::size_t>(reader_->descr()->type_length()));
        });
      default:
        return read_as<parquet::ByteArrayReader>([](parquet::ByteArray value) { return BytesView(value); });
    }
  }

  template <class Reader, class Convert = std::identity>
  void read_as(const Convert& to_cell = {}) {
    std::array<typename Reader::T, kBatchCells> values{};
    std::int64_t values_read = 0;
    count_ = static_cast<std::size_t>(static_cast<Reader&>(*reader_).ReadBatch(
        kBatchCells, definitions_.data(), repetitions_.data(), values.data(), &values_read));
    const std::int16_t defined = reader_->descr()->max_definition_level();
    std::size_t used = 0;
    for (std::size_t i = 0; i < count_; ++i)
      cells_[i] = definitions_[i] == defined ? Cell(to_cell(values[used++])) : Cell();
    if (count_ == 0 || std::cmp_not_equal(used, values_read))
      throw parquet::ParquetException("column ", reader_->descr()->name(), " has fewer values than rows");
    at_ = 0;
  }

  std::shared_ptr<parquet::ColumnReader> reader_;
  std::array<Cell, kBatchCells> cells_;
  std::array<std::int16_t, kBatchCells> definitions_{}, repetitions_{};
  std::size_t at_ = 0, count_ = 0;
};

// `bytes`, `column`, `pool` and `credit` must outlive the result.
std::shared_ptr<parquet::ColumnReader> open_chunk(BytesView bytes, std::int64_t values,
                                                  parquet::Compression::type codec,
                                                  const parquet::ColumnDescriptor& column,
                                                  arrow::MemoryPool& pool, PageCredit& credit) {
  constexpr std::uint32_t kPageHeaderBytesMax = 256 << 10;
  const auto stream = std::make_shared<ChunkStream>(bytes, codec, credit);
#if PARQUET_VERSION_MAJOR >= 25
  auto pages = parquet::PageReader::Open(stream, values, codec, reader_properties(&pool), column);
#else
  auto pages = parquet::PageReader::Open(stream, values, codec, reader_properties(&pool));
#endif
  pages->set_max_page_header_size(kPageHeaderBytesMax);
  return parquet::ColumnReader::Make(&column, std::make_unique<CountedPages>(std::move(pages), credit),
                                     &pool);
}

// Returns null for a typed column. The others are the same in every object that has them.
const parquet::ColumnDescriptor* standard_column(int field_id) {
  struct Schema : parquet::SchemaDescriptor {
    Schema() { Init(make_schema(next_tree({}), MessageColumns::yes, IdentityColumns::yes)); }
  };
  static const Schema kSchema;
  if (field_id == kMisfitFieldId) return nullptr;
  for (int i = 0; i < kSchema.num_columns(); ++i)
    if (kSchema.Column(i)->schema_node()->field_id() == field_id) return kSchema.Column(i);
  return nullptr;
}

BytesView bytes_or_empty(const Cell& cell) {
  return is_null(cell) ? BytesView() : std::get<BytesView>(cell);
}

class GroupCursor final : public RowCursor {
 public:
  // Throws if the group is damaged.
  GroupCursor(const RowGroup& group, BytesView bytes, std::int64_t memory_bytes_max, RecordParts parts)
      : pool_(memory_bytes_max),
        credit_{2 * compression::kSharedAllowance, 2 * memory_bytes_max},
        rows_left_(group.rows) {
    const auto add = [&](std::vector<CellReader>& columns, int first_id, int last_id) {
      columns.reserve(static_cast<std::size_t>(last_id - first_id) + 1);
      for (int id = first_id; id <= last_id; ++id) columns.emplace_back(open_field(group, bytes, id));
    };
    add(fixed_, kPartitionFieldId, kPayloadFieldId);
    if (parts == RecordParts::json) return;
    if (group.has_field(kMessageIdFieldId)) add(identity_, kMessageIdFieldId, kIncarnationFieldId);
    if (!group.has_field(kKeyFieldId)) return;
    add(message_, kKeyFieldId, kTimestampFieldId);
    if (group.has_field(kDecodedKeyFieldId)) add(decoded_key_, kDecodedKeyFieldId, kDecodedKeyFieldId);
    header_names_ = open_field(group, bytes, kHeaderNameFieldId);
    header_values_ = open_field(group, bytes, kHeaderValueFieldId);
    headers_ = std::make_unique<HeaderColumnReader>(*header_names_, *header_values_);
  }

  Result<const Record*> next() override {
    return catch_parquet(Errc::corrupt,
                         [&] { return Result<const Record*>(rows_left_ > 0 ? read_row() : check_end()); });
  }

  std::uint64_t memory_bytes() const override {
    return static_cast<std::uint64_t>(pool_.counted.bytes_allocated()) + joined_.size();
  }

 private:
  std::shared_ptr<parquet::ColumnReader> open_field(const RowGroup& group, BytesView bytes, int id) {
    const auto chunk =
        std::ranges::find(group.chunks, static_cast<std::uint32_t>(id), &ColumnChunk::field_id);
    if (chunk == group.chunks.end() || chunk->position > bytes.size() ||
        chunk->bytes > bytes.size() - chunk->position)
      throw parquet::ParquetException("column ", standard_column(id)->name(), " is outside its row group");
    return open_chunk(bytes.substr(chunk->position, chunk->bytes), static_cast<std::int64_t>(chunk->values),
                      group.codec == Codec::zstd ? parquet::Compression::ZSTD : parquet::Compression::SNAPPY,
                      *standard_column(id), pool_.capped, credit_);
  }

  const Record* read_row() {
    --rows_left_;
    const auto offset = std::get<std::int64_t>(fixed_[kOffsetFieldId - 1].next());
    if (offset < 0) throw parquet::ParquetException("negative record offset ", offset);
    record_.partition = std::get<BytesView>(fixed_[kPartitionFieldId - 1].next());
    record_.offset = static_cast<std::uint64_t>(offset);
    record_.transaction_id = std::get<BytesView>(fixed_[kTransactionIdFieldId - 1].next());
    record_.ts = std::get<std::int64_t>(fixed_[kTsFieldId - 1].next());
    record_.decoded = {};
    record_.payload = read_payload();
    if (!decoded_key_.empty()) record_.decoded_key = bytes_or_empty(decoded_key_.front().next());
    if (!identity_.empty())
      record_.identity = {bytes_or_empty(identity_[0].next()), bytes_or_empty(identity_[1].next()),
                          bytes_or_empty(identity_[2].next()), bytes_or_empty(identity_[3].next())};
    credit_.add_row(record_.partition.size() + record_.transaction_id.size() + record_.payload.size() +
                    record_.identity.producer.size() + record_.decoded.size() + record_.decoded_key.size());
    return &record_;
  }

  BytesView read_payload() {
    const Cell& payload = fixed_[kPayloadFieldId - 1].next();
    MessageContent content{.value = bytes_or_empty(payload)};
    if (headers_) {
      if (const auto* value = std::get_if<BytesView>(&message_[kValueLeaf].next())) {
        record_.decoded = content.value;
        content = {.value = *value, .binary = true};
      }
      if (const auto* key = std::get_if<BytesView>(&message_[kKeyLeaf].next())) content.key = *key;
      if (const auto* us = std::get_if<std::int64_t>(&message_[kTimestampLeaf].next()))
        content.timestamp_ms = *us / kMsUs;
      content.headers = headers_->next();
    } else if (!is_extended_payload(content.value) && content.value != "null") {
      return content.value;
    }
    auto joined = joined_payload(content);
    if (!joined) throw parquet::ParquetException(joined.error().what);
    joined_ = std::move(*joined).value_or(Bytes());
    return joined_;
  }

  const Record* check_end() {
    for (auto* columns : {&fixed_, &message_, &decoded_key_, &identity_})
      for (CellReader& column : *columns) column.check_end();
    if (headers_ && !headers_->at_end())
      throw parquet::ParquetException("column _headers has more values than rows");
    return nullptr;
  }

  PagePool pool_;
  PageCredit credit_;
  std::vector<CellReader> fixed_, message_, decoded_key_, identity_;  // by ascending field id
  std::shared_ptr<parquet::ColumnReader> header_names_, header_values_;
  std::unique_ptr<HeaderColumnReader> headers_;
  std::uint64_t rows_left_;
  Record record_;
  Bytes joined_;
};

void add_bounds(const parquet::RowGroupMetaData& metadata, RowGroup& group) {
  const auto bounds_of = [&metadata](int id, std::size_t bytes_min, std::size_t bytes_max) {
    auto stored = metadata.ColumnChunk(id - 1)->encoded_statistics();
    const auto fits = [&](BytesView bound) { return bound.size() >= bytes_min && bound.size() <= bytes_max; };
    return stored && stored->has_min && stored->has_max && fits(stored->min()) && fits(stored->max())
               ? stored
               : nullptr;
  };
  if (const auto names = bounds_of(kPartitionFieldId, 0, kBoundBytesMax)) {
    group.min_partition = names->min();
    group.max_partition = names->max();
  }
  if (const auto offsets = bounds_of(kOffsetFieldId, 8, 8))
    group.max_offset = load_le<std::int64_t>(offsets->max().data());
  if (const auto times = bounds_of(kTsFieldId, 8, 8)) {
    group.min_ts = load_le<std::int64_t>(times->min().data());
    group.max_ts = load_le<std::int64_t>(times->max().data());
  }
}

RowGroup describe_group(const parquet::RowGroupMetaData& metadata) {
  const auto first = metadata.ColumnChunk(0);
  RowGroup group{.position = static_cast<std::uint64_t>(start_of(*first)),
                 .rows = static_cast<std::uint64_t>(metadata.num_rows()),
                 .codec = first->compression() == parquet::Compression::ZSTD ? Codec::zstd : Codec::snappy};
  for (int i = 0; i < metadata.num_columns(); ++i) {
    const auto chunk = metadata.ColumnChunk(i);
    const auto bytes = static_cast<std::uint64_t>(chunk->total_compressed_size());
    if (const int id = metadata.schema()->Column(i)->schema_node()->field_id();
        standard_column(id) != nullptr) {
      group.chunks.push_back({static_cast<std::uint32_t>(id), group.bytes, bytes,
                              static_cast<std::uint64_t>(chunk->num_values())});
      group.decoded_bytes += static_cast<std::uint64_t>(
          std::clamp<std::int64_t>(chunk->total_uncompressed_size(), 0, kReaderBytesMax));
    }
    group.bytes += bytes;
  }
  add_bounds(metadata, group);
  return group;
}

class ParquetReader final : public RecordReader {
 public:
  ParquetReader(BytesView object, std::vector<RowGroup> groups, std::uint64_t memory_bytes_max)
      : object_(object), groups_(std::move(groups)), memory_bytes_max_(memory_bytes_max) {}

 private:
  Result<std::optional<ReadRecord>> read() override {
    return catch_parquet(Errc::corrupt, [&] { return read_record(); });
  }

  Result<std::optional<ReadRecord>> read_record() {
    for (; group_ < groups_.size(); ++group_, cursor_.reset()) {
      if (!cursor_) {
        const RowGroup& group = groups_[group_];
        auto opened = open_row_group(group, object_.substr(group.position, group.bytes), memory_bytes_max_);
        if (!opened) return std::move(opened).error();
        cursor_ = *std::move(opened);
      }
      const auto row = cursor_->next();
      if (!row) return row.error();
      if (const Record* record = *row)
        return ReadRecord{std::string(record->partition),
                          record->offset,
                          std::string(record->transaction_id),
                          record->ts,
                          record->payload.empty() ? std::nullopt : std::optional(Bytes(record->payload)),
                          std::string(record->decoded)};
    }
    return std::nullopt;
  }

  const BytesView object_;
  const std::vector<RowGroup> groups_;
  const std::uint64_t memory_bytes_max_;
  std::size_t group_ = 0;
  std::unique_ptr<RowCursor> cursor_;
};

// Also checks that the chunks fill the object between the magic and the footer.
Result<Footer> footer_of_object(BytesView tail, std::uint64_t object_bytes) {
  auto footer = read_footer(tail);
  if (!footer) return footer;
  if (tail.size() == object_bytes && !tail.starts_with(kMagic))
    return Error{Errc::corrupt, "not a Parquet file: missing PAR1 magic"};
  const std::uint64_t footer_start = object_bytes - *footer_bytes(tail);
  if (static_cast<std::uint64_t>(footer->pages_end) != footer_start)
    return Error{Errc::corrupt, fmt::format("Parquet pages end at byte {}, but the footer starts at byte {}",
                                            footer->pages_end, footer_start)};
  return footer;
}

Status compare_typed_values(BytesView object, const parquet::RowGroupMetaData& group, const Footer& footer) {
  Extractor extractor(footer.typed_columns, kPayloadFieldId);
  PagePool pool(kReaderBytesMax);
  PageCredit unlimited{INT64_MAX, INT64_MAX};  // only the command line calls this
  const auto open = [&](int leaf) {
    const auto chunk = group.ColumnChunk(leaf);
    const BytesView pages = object.substr(static_cast<std::size_t>(start_of(*chunk)),
                                          static_cast<std::size_t>(chunk->total_compressed_size()));
    return CellReader(open_chunk(pages, chunk->num_values(), chunk->compression(),
                                 *group.schema()->Column(leaf), pool.capped, unlimited));
  };
  std::vector<CellReader> readers;
  while (readers.size() < kPayloadFieldId + extractor.leaves())
    readers.push_back(open(static_cast<int>(readers.size())));
  const auto open_if_present = [&](const char* name) {
    const int leaf = group.schema()->ColumnIndex(name);
    return leaf >= 0 ? std::optional(open(leaf)) : std::nullopt;
  };
  auto binary_values = open_if_present("_value"), keys = open_if_present("_key");
  auto decoded_keys = open_if_present("_decoded_key");
  const auto next_bytes = [](auto& reader) { return reader ? bytes_or_empty(reader->next()) : BytesView(); };

  const auto is_stored = [&](const LeafCell& cell) {
    const Cell& stored = readers[cell.leaf].next();
    return (stored == cell.value || (is_nan(stored) && is_nan(cell.value))) &&
           readers[cell.leaf].has_levels_of(cell);
  };

  std::array<Cell, kPayloadFieldId> fixed;
  std::vector<LeafCell> expected;
  for (std::int64_t left = group.num_rows(); left > 0; --left) {
    std::ranges::transform(std::span(readers).first(fixed.size()), fixed.begin(), &CellReader::next);
    const Cell binary = binary_values ? binary_values->next() : Cell();
    const MessageTexts message{
        .json = bytes_or_empty(fixed[kPayloadFieldId - 1]),
        .binary = is_null(binary) ? std::nullopt : std::optional(bytes_or_empty(binary)),
        .key = next_bytes(keys),
        .decoded_key = next_bytes(decoded_keys)};
    expected.clear();
    extractor.extract_message(message, expected);

    const auto differs = std::ranges::find_if_not(expected, is_stored);
    if (differs == expected.end()) continue;
    return Error{Errc::corrupt,
                 fmt::format("column {} of partition {} offset {} does not match the payload",
                             group.schema()->Column(static_cast<int>(differs->leaf))->path()->ToDotString(),
                             std::get<BytesView>(fixed[kPartitionFieldId - 1]),
                             std::get<std::int64_t>(fixed[kOffsetFieldId - 1]))};
  }
  for (CellReader& reader : readers) reader.check_end();
  return {};
}

}  // namespace

bool RowGroup::has_field(int field_id) const {
  return std::ranges::count(chunks, static_cast<std::uint32_t>(field_id), &ColumnChunk::field_id) > 0;
}

Result<std::vector<RowGroup>> read_row_groups(BytesView tail, std::uint64_t object_bytes) {
  const auto footer = footer_of_object(tail, object_bytes);
  if (!footer) return footer.error();
  return catch_parquet(Errc::corrupt, [&]() -> Result<std::vector<RowGroup>> {
    std::vector<RowGroup> groups;
    groups.reserve(static_cast<std::size_t>(footer->metadata->num_row_groups()));
    for (int g = 0; g < footer->metadata->num_row_groups(); ++g)
      groups.push_back(describe_group(*footer->metadata->RowGroup(g)));
    return groups;
  });
}

Result<std::unique_ptr<RowCursor>> open_row_group(const RowGroup& group, BytesView bytes,
                                                  std::uint64_t memory_bytes_max, RecordParts parts) {
  if (group.rows > kRowGroupRowsMax)
    return Error{Errc::corrupt,
                 fmt::format("a row group has {} rows; the limit is {}", group.rows, kRowGroupRowsMax)};
  const auto limit = static_cast<std::int64_t>(std::min<std::uint64_t>(memory_bytes_max, kReaderBytesMax));
  return catch_parquet(Errc::corrupt, [&]() -> Result<std::unique_ptr<RowCursor>> {
    return std::unique_ptr<RowCursor>(std::make_unique<GroupCursor>(group, bytes, limit, parts));
  });
}

Result<std::unique_ptr<RecordReader>> open_parquet(BytesView object, std::int64_t memory_bytes_max) {
  auto groups = read_row_groups(object, object.size());
  if (!groups) return std::move(groups).error();
  return std::unique_ptr<RecordReader>(std::make_unique<ParquetReader>(
      object, *std::move(groups), static_cast<std::uint64_t>(memory_bytes_max)));
}

Status verify_typed_values(BytesView object) {
  const auto footer = footer_of_object(object, object.size());
  if (!footer) return footer.error();
  if (footer->typed_columns.empty() && !footer->typed_columns.is_tree()) return {};
  return catch_parquet(Errc::corrupt, [&] {
    Status status;
    for (int g = 0; status && g < footer->metadata->num_row_groups(); ++g)
      status = compare_typed_values(object, *footer->metadata->RowGroup(g), *footer);
    return status;
  });
}

}  // namespace queen::lake
