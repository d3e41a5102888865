#include "latest/table_rows.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::latest {
namespace {

Result<RowFile> describe_rows(const RowLayout& layout, BytesView content) {
  const auto summary = lake::summarize_plain_file(content, layout.visible(false));
  auto keys = RowDecoder::open(layout, content, RowDecoder::Part::keys);
  if (!summary || !keys) return summary ? keys.error() : summary.error();
  const auto first = keys->read(0);
  if (!first) return first.error();

  RowFile file{.name = "", .bytes = content.size(), .rows = summary->rows, .first_key = Bytes(first->key)};
  file.has_misfits = summary->has_misfits;
  for (const lake::ColumnStatistics& column : summary->columns) {
    LeafStatistics& leaf =
        file.statistics.emplace_back(column.field_id, column.stored_bytes, column.null_count);
    if (column.lower_bound) leaf.lower.emplace(*column.lower_bound);
    if (column.upper_bound) leaf.upper.emplace(*column.upper_bound);
  }
  return file;
}

class RowEditor {
 public:
  RowEditor(Workspace& work, const RowEdits& edits, RowLayout former, RowLayout next)
      : work_(work), edits_(edits), former_(std::move(former)), layout_(std::move(next)) {}

  Task<Outcome<std::vector<RowFile>>> run(const std::vector<RowFile>& files) {
    for (std::size_t i = 0; i < std::max<std::size_t>(files.size(), 1); ++i) {
      const auto end = i + 1 < files.size() ? std::optional<BytesView>(files[i + 1].first_key) : std::nullopt;
      const auto edited = co_await edit(i < files.size() ? &files[i] : nullptr, end);
      if (!edited) co_return std::unexpected(edited.error());
    }

    if (const auto joined = co_await join_small_files(); !joined) co_return std::unexpected(joined.error());
    INVARIANT(std::ranges::adjacent_find(files_, std::greater_equal(), &RowFile::first_key) == files_.end(),
              "the files of {} overlap", work_.context.queue);
    co_return std::move(files_);
  }

 private:
  std::uint64_t file_rows() const { return work_.bounds().latest_file_rows; }

  bool must_be_reshaped(const RowFile& file) const {
    const Reshaping reshaping = edits_.next.reshaping;
    return reshaping == Reshaping::all_files ||
           (reshaping == Reshaping::files_with_misfits && file.has_misfits);
  }

  Task<Outcome<bool>> has_change_before(std::optional<BytesView> end) {
    while (true) {
      const auto change = edits_.changes.peek();
      if (!change) co_return failed(change.error().what);
      if (!edits_.changes.is_fetch_due()) co_return *change != nullptr && (!end || (*change)->key < *end);
      if (const auto fetched = co_await edits_.changes.fetch(); !fetched)
        co_return std::unexpected(fetched.error());
    }
  }

  // Adds what becomes of `file` and of the changes before `end`. `file` is null if the table has none.
  Task<Outcome<void>> edit(const RowFile* file, std::optional<BytesView> end) {
    const Outcome<bool> has_change = co_await has_change_before(end);
    if (!has_change) co_return std::unexpected(has_change.error());
    const bool is_reshaped = file != nullptr && must_be_reshaped(*file);
    if (!*has_change && !is_reshaped && (file == nullptr || !edits_.is_removed)) {
      if (file != nullptr) files_.push_back(*file);
      co_return {};
    }

    Outcome<Bytes> content;
    if (file != nullptr) content = co_await load(*file);
    if (!content) co_return std::unexpected(std::move(content.error()));

    FileMerge merge({.layout = layout_,
                     .encoder = encoder_,
                     .changes = edits_.changes,
                     .is_removed = edits_.is_removed,
                     .file = *content,
                     .end = end,
                     .delta_rows_max = file_rows(),
                     .delta_bytes_max = work_.file_bytes()});
    Outcome<void> done;
    while (done && !merge.is_done()) {
      done = co_await work_.run([&merge](std::uint64_t bytes) { return merge.step(bytes); });
      if (done && edits_.changes.is_fetch_due()) done = co_await edits_.changes.fetch();
      if (done && merge.is_delta_full()) done = co_await write(merge, *content);
    }

    if (done && (merge.has_changed() || is_reshaped)) co_return co_await write(merge, *content);
    if (file != nullptr) files_.push_back(*file);
    co_return done;
  }

  // Returns the file's content, with the columns of the next shape.
  Task<Outcome<Bytes>> load(const RowFile& file) {
    Outcome<Bytes> content = co_await work_.download(file.name);
    if (!content || file.shape == edits_.next.shape.id) co_return content;

    auto rows = RowDecoder::open(former_, *content, RowDecoder::Part::whole);
    auto writer = lake::PlainWriter::open(layout_.schema());
    if (!rows || !writer) co_return failed(rows ? writer.error().what : rows.error().what);

    Result<Bytes> reshaped;
    const auto converted = co_await work_.run([&](std::uint64_t bytes) -> Result<bool> {
      for (std::uint64_t done = 0; (*writer)->rows() < rows->rows();) {
        if (done >= bytes) return false;
        const auto row = rows->read((*writer)->rows());
        if (!row) return row.error();
        if (const Status added = (*writer)->add(encoder_.encode(*row)); !added) return added.error();
        done += sizeof(Change) + row->fields.size() + row->payload.size();
      }
      reshaped = (*writer)->finish();
      return true;
    });
    if (!converted) co_return std::unexpected(converted.error());
    if (!reshaped) co_return failed(reshaped.error().what);
    co_return *std::move(reshaped);
  }

  // Writes the rows that `merge` has found since the last call.
  Task<Outcome<void>> write(FileMerge& merge, BytesView old_content) {
    Result<MergedRows> merged;
    const auto taken = co_await work_.run([&](std::uint64_t) {
      merged = merge.take_rows();
      return Result<bool>(true);
    });
    if (!taken) co_return taken;
    if (!merged) co_return failed(merged.error().what);
    if (merged->rows == 0) co_return {};

    const auto is_new = [](const lake::RowRun& run) { return run.input == kDeltaInput; };
    if (merged->delta_use == lake::PlainUse::stored && std::ranges::all_of(merged->runs, is_new))
      co_return co_await add_file(std::move(merged->delta));

    std::vector<BytesView> inputs{old_content};
    if (!merged->delta.empty()) inputs.emplace_back(merged->delta);
    const std::uint64_t files = files_for(*merged);
    for (const auto& runs : lake::split_runs(std::move(merged->runs), files))
      if (const auto added = co_await splice(inputs, runs); !added) co_return added;
    co_return {};
  }

  std::uint64_t files_for(const MergedRows& merged) const {
    return std::min(merged.rows, std::max(lake::parts_for(merged.rows, file_rows()),
                                          lake::parts_for(merged.estimated_bytes, work_.file_bytes())));
  }

  Task<Outcome<void>> splice(const std::vector<BytesView>& inputs, std::span<const lake::RowRun> runs) {
    std::unique_ptr<lake::Splice> splice;
    Result<Bytes> content;
    const auto copied = co_await work_.run([&](std::uint64_t bytes) -> Result<bool> {
      if (!splice) {
        auto opened = lake::Splice::open(layout_.schema(), inputs, runs);
        if (!opened) return std::move(opened).error();
        splice = *std::move(opened);
      }

      Result<bool> is_done = splice->step(bytes);
      if (is_done.value_or(false)) content = std::exchange(splice, nullptr)->finish();
      return is_done;
    });
    if (!copied) co_return copied;
    if (!content) co_return failed(content.error().what);
    co_return co_await add_file(*std::move(content));
  }

  Task<Outcome<void>> add_file(Bytes content) {
    auto file = describe_rows(layout_, content);
    if (!file) co_return failed(file.error().what);
    auto name = co_await work_.upload(ObjectKind::rows, std::move(content));
    if (!name) co_return std::unexpected(std::move(name.error()));

    file->name = *std::move(name);
    file->shape = edits_.next.shape.id;
    files_.push_back(*std::move(file));
    co_return {};
  }

  Task<Outcome<void>> join_small_files() {
    const std::vector<RowFile> files = std::exchange(files_, {});
    for (std::size_t first = 0, end = 0; first < files.size(); first = end) {
      std::uint64_t rows = files[first].rows, bytes = files[first].bytes;
      for (end = first + 1; end < files.size(); ++end) {
        rows += files[end].rows;
        bytes += files[end].bytes;
        if (rows > file_rows() / 2 || bytes > work_.file_bytes() / 2) break;
      }

      if (end == first + 1) {
        files_.push_back(files[first]);
      } else if (const auto joined = co_await join(std::span(files).subspan(first, end - first)); !joined) {
        co_return joined;
      }
    }
    co_return {};
  }

  Task<Outcome<void>> join(std::span<const RowFile> files) {
    std::vector<Bytes> contents;
    std::vector<lake::RowRun> runs;
    for (const RowFile& file : files) {
      Outcome<Bytes> content = co_await load(file);
      if (!content) co_return std::unexpected(std::move(content.error()));
      runs.push_back({.input = static_cast<std::uint32_t>(contents.size()), .first = 0, .rows = file.rows});
      contents.push_back(*std::move(content));
    }

    const std::vector<BytesView> inputs(contents.begin(), contents.end());
    co_return co_await splice(inputs, runs);
  }

  Workspace& work_;
  const RowEdits& edits_;
  // An old file has the columns of `former_`, or lacks some that were added later.
  const RowLayout former_, layout_;
  RowEncoder encoder_{layout_};
  std::vector<RowFile> files_;
};

}  // namespace

Task<Outcome<std::vector<RowFile>>> edit_rows(Workspace& work, const Version& version,
                                              const RowEdits& edits) {
  const lake::Codec codec = work.context.sink.unit.kind.codec;
  auto former = RowLayout::of(version.shape.value_or(edits.next.shape), codec);
  auto next = RowLayout::of(edits.next.shape, codec, work.bounds().latest_file_rows);
  if (!former || !next) co_return failed(former ? next.error().what : former.error().what);

  RowEditor editor(work, edits, *std::move(former), *std::move(next));
  co_return co_await editor.run(version.files);
}

std::uint64_t edit_memory_bytes(const Workspace& work, const Version& version, std::uint64_t backlog_bytes) {
  constexpr std::uint64_t kUsualCompression = 8;
  std::uint64_t largest = 0;
  for (const RowFile& file : version.files) largest = std::max(largest, file.bytes);

  // A file that is being written is copied once when it is complete.
  const std::uint64_t delta = std::min(backlog_bytes, work.file_bytes());
  return std::min(kUsualCompression * backlog_bytes, work.run_bytes()) + 2 * (largest + delta);
}

}  // namespace queen::latest
