#include <algorithm>
#include <bit>
#include <ranges>

#include "lake/parquet/exceptions.h"
#include "lake/parquet/plain_leaves.h"

namespace queen::lake {
namespace {

constexpr std::uint64_t kKeySignBit = 1ULL << 63;
constexpr std::size_t kUuidEndAt = 1 + sizeof(std::int64_t);

class BatchedSortedKeys final : public SortedKeys {
 public:
  BatchedSortedKeys(BytesView file, KeyColumns columns)
      : file_(open_plain_file(file)),
        footer_(file_->metadata()),
        bytes_leaf_(leaf_of(columns.bytes, parquet::Type::BYTE_ARRAY)),
        integer_leaf_(leaf_of(columns.integer, parquet::Type::INT64)),
        uuid_end_leaf_(leaf_of(columns.uuid_end, parquet::Type::INT64)) {}

  std::uint64_t rows() const override { return static_cast<std::uint64_t>(footer_->num_rows()); }

  Result<Place> find(BytesView key) override {
    return catch_parquet(Errc::corrupt, [&]() -> Result<Place> {
      if (next_group_ == 0) skip_groups_before(key);
      while (keys_.empty() || keys_.back() < key)
        if (!read_batch(kPlainBatchCells)) return Place{.row = first_row_};

      // The next key is usually near, so the search begins with short steps.
      const auto is_lower = [key](BytesView stored) { return stored < key; };
      auto rest = std::span(keys_).subspan(passed_);
      std::size_t step = 1;
      for (; step < rest.size() && is_lower(rest[step - 1]); step *= 2) rest = rest.subspan(step);
      const auto found = std::ranges::partition_point(rest.first(std::min(step, rest.size())), is_lower);

      passed_ = static_cast<std::size_t>(std::to_address(found) - keys_.data());
      if (passed_ == keys_.size()) throw parquet::ParquetException("it is not sorted");
      return Place{.row = first_row_ + passed_, .is_equal = *found == key};
    });
  }

 private:
  int leaf_of(int id, parquet::Type::type type) const {
    const std::map<int, int> stored = leaves_by_id(*footer_->schema());
    if (!stored.contains(id) || footer_->schema()->Column(stored.at(id))->physical_type() != type)
      throw parquet::ParquetException("it lacks a column by which it is sorted");
    return stored.at(id);
  }

  void move_to_group(int group) {
    first_row_ = 0;
    for (int i = 0; i < group; ++i)
      first_row_ += static_cast<std::uint64_t>(footer_->RowGroup(i)->num_rows());
    next_group_ = group;
    bytes_reader_.reset();
    keys_.clear();
  }

  // A look at a group costs a page. Scattered changes begin in the first group, so the second is tried first.
  void skip_groups_before(BytesView key) {
    const auto begins_at_or_before = [&](int group) {
      move_to_group(group);
      return read_batch(1) && keys_.front() <= key;
    };

    const int groups = footer_->num_row_groups();
    if (groups < 2 || !begins_at_or_before(1)) return move_to_group(0);
    const auto later = std::views::iota(2, groups);
    move_to_group(1 +
                  static_cast<int>(std::ranges::partition_point(later, begins_at_or_before) - later.begin()));
  }

  bool read_batch(std::size_t rows_max) {
    first_row_ += keys_.size();
    keys_.clear();
    passed_ = 0;
    if (first_row_ == rows()) return false;

    while (!bytes_reader_ || !bytes_.read_from(*bytes_reader_, rows_max)) {
      const auto group = file_->RowGroup(next_group_++);
      bytes_reader_ = group->Column(bytes_leaf_);
      integer_reader_ = group->Column(integer_leaf_);
      uuid_end_reader_ = group->Column(uuid_end_leaf_);
    }
    const std::size_t count = bytes_.definitions.size();
    read_integers(*integer_reader_, count, integers_);
    read_integers(*uuid_end_reader_, count, uuid_ends_);
    if (first_row_ + count > rows()) throw parquet::ParquetException("it has more keys than rows");

    auto bytes = bytes_.values.begin();
    keys_.resize(count);
    storage_.resize(count);
    for (std::size_t row = 0; row < count; ++row) {
      const std::optional<std::int64_t>& integer = integers_[row];
      if ((bytes_.definitions[row] != 0) == integer.has_value())
        throw parquet::ParquetException("it has not one key for each row");
      keys_[row] = integer ? KeyIntegers{*integer, uuid_ends_[row]}.key(storage_[row]) : BytesView(*bytes++);
    }
    return true;
  }

  // The pages of the columns end at different rows.
  void read_integers(parquet::ColumnReader& reader, std::size_t rows,
                     std::vector<std::optional<std::int64_t>>& cells) {
    cells.resize(rows);
    for (std::size_t row = 0; row < rows;) {
      if (!integer_batch_.read_from(reader, rows - row))
        throw parquet::ParquetException("a column ends early");
      auto value = integer_batch_.values.begin();
      for (const std::int16_t definition : integer_batch_.definitions)
        cells[row++] = definition != 0 ? std::optional(*value++) : std::nullopt;
    }
  }

  const std::unique_ptr<parquet::ParquetFileReader> file_;
  const std::shared_ptr<parquet::FileMetaData> footer_;
  const int bytes_leaf_, integer_leaf_, uuid_end_leaf_;
  int next_group_ = 0;
  std::shared_ptr<parquet::ColumnReader> bytes_reader_, integer_reader_, uuid_end_reader_;

  // The current batch of rows.
  LeafBatch<parquet::ByteArrayType> bytes_;
  LeafBatch<parquet::Int64Type> integer_batch_;
  std::vector<std::optional<std::int64_t>> integers_, uuid_ends_;
  std::vector<KeyIntegers::Storage> storage_;
  std::vector<BytesView> keys_;
  std::uint64_t first_row_ = 0;
  std::size_t passed_ = 0;
};

}  // namespace

std::optional<KeyIntegers> KeyIntegers::of(BytesView key) {
  const auto integer_at = [key](std::size_t at) {
    return static_cast<std::int64_t>(load_be<std::uint64_t>(&key[at]) ^ kKeySignBit);
  };
  if (key.size() == kUuidEndAt && key.front() == kIntegerKeyTag) return KeyIntegers{.integer = integer_at(1)};
  if (key.size() != sizeof(Storage) || key.front() != kUuidKeyTag) return std::nullopt;
  return KeyIntegers{.integer = integer_at(1), .uuid_end = integer_at(kUuidEndAt)};
}

BytesView KeyIntegers::key(Storage& storage) const {
  const auto store = [&storage](std::size_t at, std::int64_t value) {
    store_le(&storage[at], std::byteswap(static_cast<std::uint64_t>(value) ^ kKeySignBit));
  };
  storage[0] = uuid_end ? kUuidKeyTag : kIntegerKeyTag;
  store(1, integer);
  if (uuid_end) store(kUuidEndAt, *uuid_end);
  return {storage.data(), uuid_end ? storage.size() : kUuidEndAt};
}

Result<std::unique_ptr<SortedKeys>> SortedKeys::open(BytesView file, KeyColumns columns) {
  return catch_parquet(Errc::corrupt, [&] {
    return Result<std::unique_ptr<SortedKeys>>(std::make_unique<BatchedSortedKeys>(file, columns));
  });
}

}  // namespace queen::lake
