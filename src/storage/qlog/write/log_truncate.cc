// Removes the newest entries while the logs are open. See "Truncation" in docs/formats/qlog.md.
#include <fmt/format.h>

#include <algorithm>

#include "base/invariant.h"
#include "qlog/format/paths.h"
#include "qlog/queue_logs_impl.h"
#include "qlog/recovery/truncate.h"
#include "qlog/recovery/truncation_marker.h"

namespace queen::qlog::detail {

Status Log::truncate(std::uint64_t first) {
  INVARIANT(!has_unsynced(), "log {} is truncated with unsynced records", id_.value);
  if (active().highest_seq < first) return {};
  const auto sealed = sealed_files();
  const auto from = std::ranges::lower_bound(*sealed, first, {}, &SealedFile::highest_seq);
  if (auto done = remove_outdated_files(from == sealed->end() ? active().id : from->id); !done) return done;
  for (auto file = from; file != sealed->end(); ++file)
    if (auto done = truncate_file(*file, first); !done) return done;
  return truncate_file(extent_of(active()), first);
}

// The index of a sealed file need not be removed: it records the file's length, which only shrinks. The
// active file can grow back to the length in the index that a failed roll left.
Status Log::remove_outdated_files(std::uint32_t from_file_id) {
  const std::string& root = shared_.options.directory;
  SealedDirectories outdated = *directories();
  std::erase_if(outdated, [&](const auto& directory) { return directory->last() < from_file_id; });
  replace_directories(outdated, nullptr);
  if (auto done = remove_if_exists(shared_.disk, index_path(root, id_, active().id)); !done) return done;
  return remove_directory_files(shared_.disk, root, id_, from_file_id);
}

// Readers are switched to the shorter file first, so that a read that fails on the cut sees swaps() change.
Status Log::truncate_file(const SealedFile& file, std::uint64_t first) {
  const auto end = seek(file, first);
  if (!end) return end.error();
  INVARIANT(*end <= file.bytes, "file {} of {} bytes is truncated at {}", file.id, file.bytes, *end);
  const auto opened = shared_.open_file(key_of(file));
  if (!opened) return opened.error();
  const bool is_active = file.id == active().id;
  const FoundFile found{
      .id = file.id, .first_seq = file.first_seq, .bytes = is_active ? disk_bytes_.load() : file.bytes};
  SealedFile shorter{
      .id = file.id,
      .bytes = *end,
      .first_seq = std::min(file.first_seq, first),
      .highest_seq = first - 1,
      .generation = is_active || *end == file.bytes ? file.generation : shared_.next_generation()};
  if (is_active) {
    shorten_active(shorter);
  } else {
    shorten_sealed(shorter);
  }
  // A failure is never retried: the log already appears truncated, and a failed sync may have lost data.
  if (auto done = cut_file(**opened, found, is_active ? FileRole::active : FileRole::sealed, *end, first);
      !done)
    return Error{Errc::unavailable, done.error().what, done.error().sys_errno};
  if (shorter.generation == file.generation) return {};
  shared_.drop(key_of(file));
  ignore(load_index(shorter), "the index is rebuilt on first use");
  return {};
}

void Log::shorten_sealed(const SealedFile& shorter) {
  auto sealed = std::make_shared<SealedFiles>(*sealed_files());
  const auto file = std::ranges::find(*sealed, shorter.id, &SealedFile::id);
  INVARIANT(file != sealed->end(), "log {} has no file {} to shorten", id_.value, shorter.id);
  *file = shorter;
  const MutexLock guard(mutex_);
  sealed_ = std::move(sealed);
  swaps_.fetch_add(1, std::memory_order_release);
}

void Log::shorten_active(const SealedFile& shorter) {
  INVARIANT(shorter.id == active().id, "log {} shortens file {}, but {} is active", id_.value, shorter.id,
            active().id);
  ActiveIndex index = active().index.before(shorter.bytes);
  const MutexLock guard(mutex_);
  std::swap(active_.index, index);  // the old index is destroyed after the lock is released
  active_.points.truncate(shorter.bytes);
  active_.length = shorter.bytes;
  active_.first_seq = shorter.first_seq;
  active_.highest_seq = shorter.highest_seq;
  if (active_.index.size() == 0) active_.oldest_us = 0;
  if (active_.empty()) active_.opened_us = 0;
  disk_bytes_ = shorter.bytes;
  swaps_.fetch_add(1, std::memory_order_release);
}

Status QueueLogsImpl::truncate(EntryIndex first) {
  if (auto done = check_not_poisoned(); !done) return done;
  if (first.value <= durable_index_)
    return Error{Errc::invalid, fmt::format("entry {} cannot be removed: the checkpoint includes entry {}",
                                            first.value, durable_index_)};
  if (!unfinished_truncation_ && first.value > last_index_) return {};
  if (auto done = sync_logs(all_logs()); !done) return done;
  unfinished_truncation_ = std::min(first, unfinished_truncation_.value_or(first));
  auto done = truncate_logs(*unfinished_truncation_);
  if (done) {
    unfinished_truncation_.reset();
    return {};
  }
  if (out_of_descriptors(done.error())) done.error().code = Errc::busy;
  if (done.error().code == Errc::full || done.error().code == Errc::busy) return done;
  return poison(std::move(done).error());
}

// The logs are truncated on this thread, because the runner's threads may be waiting in read_entries().
Status QueueLogsImpl::truncate_logs(EntryIndex first) {
  INVARIANT(first.value > durable_index_, "entry {} is removed, but the checkpoint has {}", first.value,
            durable_index_);
  const std::string& root = shared_->options.directory;
  if (auto done = request_truncation(shared_->disk, root, first); !done) return done;
  const MutexLock truncating(truncation_mutex_);
  // Lowered before any log is visited, so that a file sealed by age from now on gets a valid first seq.
  last_index_ = first.value - 1;
  synced_index_ = first.value - 1;
  bookmarks_.clear();
  std::erase_if(replay_, [&](const ReplayEntry& entry) { return entry.index >= first.value; });
  for (const LogId id : log_ids()) {
    const auto log = find(id);
    if (!log) continue;
    const MutexLock log_lock(log->log_lock());
    if (log->removed()) continue;
    if (auto done = log->truncate(first.value); !done) return done;
    INVARIANT(log->active_file().highest_seq < first.value,
              "log {} keeps entry {} after the truncation from {}", id.value, log->active_file().highest_seq,
              first.value);
  }
  return clear_truncation(shared_->disk, root);
}

}  // namespace queen::qlog::detail
