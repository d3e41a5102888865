// Decides which rows form each row group of the output, and joins those groups into a file.
//
// A group of the output ends where one of the first input that has runs left does, unless it would be small.
// So that input's groups keep their bounds, and one that no change touches is a single run, whose bytes are
// copied.
#include <parquet/metadata.h>
#include <parquet/statistics.h>

#include <algorithm>
#include <map>

#include "base/invariant.h"
#include "lake/parquet/exceptions.h"
#include "lake/parquet/group_splice.h"

namespace queen::lake {
namespace {

// A row group of a file in memory.
struct StoredGroup {
  BytesView file;
  std::shared_ptr<parquet::RowGroupReader> reader;

  std::uint64_t rows() const { return static_cast<std::uint64_t>(reader->metadata()->num_rows()); }
};

// Makes a file from row groups, which are copied or spliced.
class GroupJoiner {
 public:
  explicit GroupJoiner(const PlainFormat& format)
      : footer_(parquet::FileMetaDataBuilder::Make(&format.leaves, format.properties)) {
    content_ = "PAR1";
  }

  void expect_bytes(std::size_t bytes) { content_.reserve(bytes + bytes / 8); }
  // For a group that the caller appends.
  const std::shared_ptr<BytesStream>& stream() const { return stream_; }
  parquet::RowGroupMetaDataBuilder& add_entry() { return *footer_->AppendRowGroup(); }

  // Returns the size of the group.
  std::uint64_t add(const StoredGroup& group) {
    const parquet::RowGroupMetaData& stored = *group.reader->metadata();
    const std::size_t start = content_.size();
    parquet::RowGroupMetaDataBuilder& entry = add_entry();
    entry.set_num_rows(stored.num_rows());

    for (int leaf = 0; leaf < stored.num_columns(); ++leaf)
      add_chunk(group.file, *stored.ColumnChunk(leaf), *entry.NextColumnChunk());
    entry.Finish(stored.total_byte_size());
    return content_.size() - start;
  }

  Bytes finish() {
    parquet::WriteFileMetaData(*footer_->Finish(), stream_.get());
    return std::move(content_);
  }

 private:
  void add_chunk(BytesView file, const parquet::ColumnChunkMetaData& chunk,
                 parquet::ColumnChunkMetaDataBuilder& entry) {
    const bool has_dictionary = chunk.has_dictionary_page();
    const std::int64_t from = has_dictionary ? chunk.dictionary_page_offset() : chunk.data_page_offset();
    const std::int64_t to = std::ssize(content_);
    content_ +=
        file.substr(static_cast<std::size_t>(from), static_cast<std::size_t>(chunk.total_compressed_size()));

    std::map<parquet::Encoding::type, std::int32_t> dictionary_pages, data_pages;
    for (const parquet::PageEncodingStats& pages : chunk.encoding_stats())
      (pages.page_type == parquet::PageType::DICTIONARY_PAGE ? dictionary_pages
                                                             : data_pages)[pages.encoding] = pages.count;

    constexpr std::int64_t kNoIndexPage = -1;
    if (const auto statistics = chunk.encoded_statistics()) entry.SetStatistics(*statistics);
    entry.Finish(
        chunk.num_values(), has_dictionary ? to : 0, kNoIndexPage, to + chunk.data_page_offset() - from,
        chunk.total_compressed_size(), chunk.total_uncompressed_size(), has_dictionary,
        has_dictionary && data_pages.contains(parquet::Encoding::PLAIN), dictionary_pages, data_pages);
  }

  const std::shared_ptr<BytesStream> stream_ = std::make_shared<BytesStream>();
  Bytes& content_ = stream_->content;
  const std::unique_ptr<parquet::FileMetaDataBuilder> footer_;
};

class GroupwiseSplice final : public Splice {
 public:
  GroupwiseSplice(const PlainSchema& schema, std::span<const BytesView> inputs, std::span<const RowRun> runs)
      : format_(schema), group_rows_(schema.group_rows) {
    for (const BytesView input : inputs) open_input(input);
    for (const RowRun& run : runs) ++inputs_[run.input].runs_left;
    for (const RowRun& run : runs) plan_run(run);
    end_planned_group();
  }

  Result<bool> step(std::uint64_t bytes) override {
    return catch_parquet(Errc::corrupt, [&]() -> Result<bool> {
      for (std::uint64_t done = 0; done < bytes;) {
        if (!splice_ && next_planned_ == planned_.size()) return true;
        done += !splice_ ? begin_group() : splice_->is_done() ? end_group() : splice_->step();
      }
      return false;
    });
  }

  Result<Bytes> finish() override {
    INVARIANT(!splice_ && next_planned_ == planned_.size(), "group {} is still to be written", next_planned_);
    return catch_parquet(Errc::unavailable, [&] { return Result<Bytes>(joiner_.finish()); });
  }

 private:
  struct Input {
    std::unique_ptr<parquet::ParquetFileReader> file;
    std::uint32_t next_group = 0, end_group = 0;  // among `groups_`
    std::uint64_t first_row = 0, end_row = 0;     // of the group in which its last run ended
    std::size_t runs_left = 0;
  };

  void open_input(BytesView file) {
    Input& input = inputs_.emplace_back(open_plain_file(file), static_cast<std::uint32_t>(groups_.size()));
    if (!input.file->metadata()->schema()->Equals(format_.leaves))
      throw parquet::ParquetException("it has other columns than its table");

    for (int i = 0; i < input.file->metadata()->num_row_groups(); ++i)
      groups_.push_back({file, input.file->RowGroup(i)});
    joiner_.expect_bytes(file.size());
    input.end_group = static_cast<std::uint32_t>(groups_.size());
  }

  // The runs of the plan are those of `groups_`.
  void plan_run(RowRun rest) {
    Input& input = inputs_[rest.input];
    const bool leads = std::ranges::none_of(std::span(inputs_).first(rest.input), &Input::runs_left);
    --input.runs_left;

    while (rest.rows > 0) {
      if (leads && rest.first >= input.end_row && 2 * open_rows_ >= group_rows_) end_planned_group();
      while (rest.first >= input.end_row) {
        if (input.next_group == input.end_group) throw parquet::ParquetException("it ends early");
        input.first_row = input.end_row;
        input.end_row += groups_[input.next_group++].rows();
      }

      const std::uint64_t rows = std::min(rest.rows, input.end_row - rest.first);
      open_runs_.push_back(
          {.input = input.next_group - 1, .first = rest.first - input.first_row, .rows = rows});
      open_rows_ += rows;
      rest.first += rows;
      rest.rows -= rows;
    }
  }

  void end_planned_group() {
    if (open_rows_ == 0) return;
    for (auto& runs : split_runs(std::exchange(open_runs_, {}), parts_for(open_rows_, group_rows_)))
      planned_.push_back(std::move(runs));
    open_rows_ = 0;
  }

  bool can_be_copied(std::span<const RowRun> runs) const {
    const StoredGroup& group = groups_[runs.front().input];
    return runs.size() == 1 && runs.front().rows == group.rows() &&
           group.reader->metadata()->ColumnChunk(0)->compression() ==
               format_.properties->compression(format_.leaves.Column(0)->path());
  }

  std::uint64_t begin_group() {
    std::vector<RowRun> runs = std::move(planned_[next_planned_++]);
    if (can_be_copied(runs)) return joiner_.add(groups_[runs.front().input]);

    GroupReaders readers;
    for (RowRun& run : runs) {
      const auto& reader = groups_[run.input].reader;
      run.input = static_cast<std::uint32_t>(std::ranges::find(readers, reader) - readers.begin());
      if (run.input == readers.size()) readers.push_back(reader);
    }
    splice_.emplace(format_, std::move(readers), std::move(runs), joiner_.stream(), joiner_.add_entry());
    return 0;
  }

  std::uint64_t end_group() {
    splice_->finish();
    splice_.reset();
    return 0;
  }

  const PlainFormat format_;
  const std::uint64_t group_rows_;
  std::vector<Input> inputs_;
  std::vector<StoredGroup> groups_;

  std::vector<std::vector<RowRun>> planned_;
  std::vector<RowRun> open_runs_;
  std::uint64_t open_rows_ = 0;

  std::size_t next_planned_ = 0;
  GroupJoiner joiner_{format_};
  std::optional<GroupSplice> splice_;
};

}  // namespace

std::uint64_t parts_for(std::uint64_t amount, std::uint64_t target) {
  return 2 * amount <= 3 * target ? 1 : (amount + target - 1) / target;
}

std::vector<std::vector<RowRun>> split_runs(std::vector<RowRun> runs, std::uint64_t parts) {
  std::uint64_t all_rows = 0;
  for (const RowRun& run : runs) all_rows += run.rows;
  INVARIANT(parts > 0 && parts <= all_rows, "{} rows do not make {} parts", all_rows, parts);

  std::vector<std::vector<RowRun>> lists(parts);
  if (parts == 1) {
    lists.front() = std::move(runs);
    return lists;
  }

  std::uint64_t part = 0, rows = 0;
  for (RowRun rest : runs) {
    while (rest.rows > 0) {
      const std::uint64_t end = all_rows * (part + 1) / parts, taken = std::min(rest.rows, end - rows);
      lists[part].push_back({.input = rest.input, .first = rest.first, .rows = taken});
      rest.first += taken;
      rest.rows -= taken;
      rows += taken;
      if (rows == end) ++part;
    }
  }
  return lists;
}

Result<std::unique_ptr<Splice>> Splice::open(const PlainSchema& schema, std::span<const BytesView> inputs,
                                             std::span<const RowRun> runs) {
  return catch_parquet(Errc::corrupt, [&] {
    return Result<std::unique_ptr<Splice>>(std::make_unique<GroupwiseSplice>(schema, inputs, runs));
  });
}

}  // namespace queen::lake
