#include "latest/file_merge.h"

#include <algorithm>

#include "base/invariant.h"

namespace queen::latest {

Status FileMerge::open() {
  is_open_ = true;
  if (parts_.file.empty()) return {};

  auto keys = lake::SortedKeys::open(parts_.file, parts_.layout.schema().sorted_by);
  if (!keys) return std::move(keys).error();
  keys_ = *std::move(keys);
  old_rows_ = keys_->rows();
  if (!parts_.is_removed) return {};

  auto labels = RowDecoder::open(parts_.layout, parts_.file, RowDecoder::Part::labels);
  if (!labels) return std::move(labels).error();
  labels_.emplace(*std::move(labels));
  return {};
}

// Keeps those before `end` that are not removed.
Status FileMerge::keep_old_rows(std::uint64_t end) {
  if (!labels_) {
    add_run(kOldInput, old_index_, end - old_index_);
    old_index_ = end;
  }

  for (; old_index_ < end; ++old_index_) {
    const auto row = labels_->read(old_index_);
    if (!row) return row.error();
    const bool is_removed = parts_.is_removed(*row);
    has_changed_ = has_changed_ || is_removed;
    add_run(kOldInput, old_index_, is_removed ? 0 : 1);
  }
  return {};
}

bool FileMerge::is_delta_full() const {
  return delta_ &&
         (delta_->rows() >= parts_.delta_rows_max || delta_->stored_bytes() >= parts_.delta_bytes_max);
}

Result<bool> FileMerge::step(std::uint64_t bytes) {
  constexpr std::uint64_t kBytesOfAKey = 16;
  if (!is_open_)
    if (const Status opened = open(); !opened) return opened.error();

  for (std::uint64_t done = 0; done < bytes && !is_delta_full();) {
    const auto next = parts_.changes.peek();
    if (!next) return next.error();
    if (parts_.changes.is_fetch_due()) return true;
    const Change* change = *next != nullptr && (!parts_.end || (*next)->key < *parts_.end) ? *next : nullptr;

    Result<lake::SortedKeys::Place> place = lake::SortedKeys::Place{.row = old_rows_};
    if (change != nullptr && keys_) place = keys_->find(change->key);
    if (!place) return place.error();
    INVARIANT(place->row >= old_index_, "a change is for row {}, which has been passed", place->row);

    const std::uint64_t end = std::min(place->row, old_index_ + 1 + bytes / kBytesOfAKey);
    done += kBytesOfAKey * (end - old_index_);
    if (const Status kept = keep_old_rows(end); !kept) return kept.error();
    if (end < place->row) return false;

    is_done_ = change == nullptr;
    if (is_done_) return true;
    if (const Status applied = apply(*change, place->is_equal); !applied) return applied.error();
    done += sizeof(Change) + change->fields.size() + change->payload.size();
    parts_.changes.pop();
  }
  return is_delta_full();
}

Status FileMerge::apply(const Change& change, bool replaces) {
  const auto is_removed = [this](const Change& row) { return parts_.is_removed && parts_.is_removed(row); };

  if (!change.is_delete && !is_removed(change)) {
    Change row = change;
    Bytes storage;
    if (!change.unchanged.empty() && replaces) {
      if (!whole_rows_) {
        auto decoder = RowDecoder::open(parts_.layout, parts_.file, RowDecoder::Part::whole);
        if (!decoder) return std::move(decoder).error();
        whole_rows_.emplace(*std::move(decoder));
      }
      const auto before = whole_rows_->read(old_index_);
      if (!before) return before.error();
      if (!is_removed(*before)) row = completed(change, *before, storage);
    }

    // Once the old rows have ended, a delta may become a file as it is.
    if (!delta_) {
      merged_.delta_use = old_index_ < old_rows_ ? lake::PlainUse::scratch : lake::PlainUse::stored;
      auto writer = lake::PlainWriter::open(parts_.layout.schema(), merged_.delta_use);
      if (!writer) return std::move(writer).error();
      delta_ = *std::move(writer);
    }
    add_run(kDeltaInput, delta_->rows(), 1);
    if (Status added = delta_->add(parts_.encoder.encode(row)); !added) return added;
    has_changed_ = true;
  }

  if (!replaces) return {};
  has_changed_ = true;
  ++old_index_;
  return {};
}

void FileMerge::add_run(std::uint32_t input, std::uint64_t first, std::uint64_t rows) {
  if (rows == 0) return;
  std::vector<lake::RowRun>& runs = merged_.runs;
  if (runs.empty() || runs.back().input != input || runs.back().first + runs.back().rows != first)
    runs.push_back({.input = input, .first = first});
  runs.back().rows += rows;
  merged_.rows += rows;
}

Result<MergedRows> FileMerge::take_rows() {
  MergedRows merged = std::exchange(merged_, {});
  const std::uint64_t new_rows = delta_ ? delta_->rows() : 0;
  INVARIANT(new_rows <= merged.rows && merged.rows - new_rows <= old_rows_, "{} rows come from nowhere",
            merged.rows);

  if (delta_) {
    auto delta = std::exchange(delta_, nullptr)->finish();
    if (!delta) return std::move(delta).error();
    merged.delta = *std::move(delta);
  }

  // A scratch file is larger than its rows will be, so they count as at most twice the size of old ones.
  const auto size_of_old = [this](std::uint64_t rows) {
    return parts_.file.size() * rows / std::max<std::uint64_t>(old_rows_, 1);
  };
  merged.estimated_bytes = size_of_old(merged.rows - new_rows) +
                           (merged.delta_use == lake::PlainUse::stored
                                ? merged.delta.size()
                                : std::min<std::uint64_t>(merged.delta.size(), 2 * size_of_old(new_rows)));
  return merged;
}

}  // namespace queen::latest
