#include <algorithm>
#include <bit>
#include <ranges>

#include "lake/parquet/exceptions.h"
#include "lake/parquet/plain_leaves.h"

namespace queen::lake {
namespace {

constexpr std::uint64_t kKeySignBit = 1ULL << 63;

class BatchedSortedKeys final : public SortedKeys {
 public:
  BatchedSortedKeys(BytesView file, KeyColumns columns)
      : file_(open_plain_file(file)),
        footer_(file_->metadata()),
        bytes_leaf_(leaf_of(columns.bytes, parquet::Type::BYTE_ARRAY)),
        integer_leaf_(leaf_of(columns.integer, parquet::Type::INT64)) {}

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
    }
    read_integers(bytes_.definitions.size());
    if (bytes_.values.size() + integer_keys_.size() != bytes_.definitions.size() ||
        first_row_ + bytes_.definitions.size() > rows())
      throw parquet::ParquetException("it has not one key for each row");

    auto bytes = bytes_.values.begin();
    auto integer = integer_keys_.begin();
    keys_.resize(bytes_.definitions.size());
    for (std::size_t row = 0; row < keys_.size(); ++row)
      keys_[row] = bytes_.definitions[row] != 0 ? BytesView(*bytes++) : BytesView(*integer++);
    return true;
  }

  // The pages of the two columns end at different rows.
  void read_integers(std::size_t rows) {
    integer_keys_.clear();
    for (; rows > 0; rows -= integers_.definitions.size()) {
      if (!integers_.read_from(*integer_reader_, rows))
        throw parquet::ParquetException("a column ends early");
      integer_keys_.append_range(integers_.values | std::views::transform(key_of_integer));
    }
  }

  const std::unique_ptr<parquet::ParquetFileReader> file_;
  const std::shared_ptr<parquet::FileMetaData> footer_;
  const int bytes_leaf_, integer_leaf_;
  int next_group_ = 0;
  std::shared_ptr<parquet::ColumnReader> bytes_reader_, integer_reader_;

  // The current batch of rows.
  LeafBatch<parquet::ByteArrayType> bytes_;
  LeafBatch<parquet::Int64Type> integers_;
  std::vector<IntegerKey> integer_keys_;
  std::vector<BytesView> keys_;
  std::uint64_t first_row_ = 0;
  std::size_t passed_ = 0;
};

}  // namespace

IntegerKey key_of_integer(std::int64_t integer) {
  IntegerKey key{kIntegerKeyTag};
  store_le(&key[1], std::byteswap(static_cast<std::uint64_t>(integer) ^ kKeySignBit));
  return key;
}

std::optional<std::int64_t> integer_of_key(BytesView key) {
  if (key.size() != sizeof(IntegerKey) || key.front() != kIntegerKeyTag) return std::nullopt;
  return static_cast<std::int64_t>(load_be<std::uint64_t>(&key[1]) ^ kKeySignBit);
}

Result<std::unique_ptr<SortedKeys>> SortedKeys::open(BytesView file, KeyColumns columns) {
  return catch_parquet(Errc::corrupt, [&] {
    return Result<std::unique_ptr<SortedKeys>>(std::make_unique<BatchedSortedKeys>(file, columns));
  });
}

}  // namespace queen::lake
