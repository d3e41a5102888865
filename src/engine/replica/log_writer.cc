#include "replica/log_writer.h"

#include <utility>

#include "base/small_vector.h"

namespace queen::replica {
namespace {

// The most batches of entries (group commits) that may be written and still wait for their fsync.
constexpr std::size_t kWrittenMax = 2;
constexpr std::int64_t kBlockedWaitUs = 20'000;

}  // namespace

LogWriter::LogWriter(Parts parts, GroupLimits limits, Events events)
    : parts_(std::move(parts)), limits_(limits), events_(std::move(events)), written_(parts_.last) {}

void LogWriter::append(EntryPtr entry) {
  const MutexLock lock(mutex_);
  waiting_.push_back(std::move(entry));
  wake_writer();
}

void LogWriter::discard() {
  const MutexLock lock(mutex_);
  waiting_.clear();
}

bool LogWriter::failed() const {
  const MutexLock lock(mutex_);
  return failed_;
}

void LogWriter::stop() {
  {
    const MutexLock lock(mutex_);
    if (std::exchange(stopped_, true)) return;
  }

  parts_.writer.run_until([this] {
    const MutexLock lock(mutex_);
    return failed_ || (waiting_.empty() && !writing_);
  });
  parts_.syncer.run_until([this] {
    const MutexLock lock(mutex_);
    return failed_ || (to_sync_.empty() && !syncing_);
  });

  parts_.log.info("log_totals", {{"groups", totals_.groups},
                                 {"entries", totals_.entries},
                                 {"messages", totals_.messages},
                                 {"syncs", totals_.syncs}});
}

// Removes the next group commit from the queue: consecutive entries up to GroupLimits, and at least one.
std::vector<EntryPtr> LogWriter::take_group() {
  std::vector<EntryPtr> group;
  std::uint64_t bytes = 0;
  const auto fits = [&](const LogEntry& entry) {
    return entry.index > group.back()->index && group.size() < limits_.entries_max &&
           bytes + entry.bytes <= limits_.bytes_max;
  };
  while (!waiting_.empty() && (group.empty() || fits(*waiting_.front()))) {
    bytes += waiting_.front()->bytes;
    group.push_back(std::move(waiting_.front()));
    waiting_.pop_front();
  }
  return group;
}

// Schedules the write of the next batch of entries. While too many batches wait for fsync, the write is
// delayed and the batch grows. A write that truncates the log waits until all earlier batches are synced.
void LogWriter::wake_writer(Schedule schedule) {
  if (writing_ || to_sync_.size() == kWrittenMax || waiting_.empty() || failed_) return;
  const bool truncates = waiting_.front()->index <= written_;
  if (truncates && (syncing_ || !to_sync_.empty())) return;
  writing_ = true;
  (parts_.writer.*schedule)([this] { write_group(); });
}

void LogWriter::wake_syncer() {
  if (syncing_ || to_sync_.empty() || failed_) return;
  syncing_ = true;
  parts_.syncer.defer([this] { sync_group(); });
}

// Writes one batch of queued entries and passes it on for fsync. Runs on the writer thread, with `writing_`
// set.
void LogWriter::write_group() {
  std::vector<EntryPtr> entries;
  EntryIndex last;
  {
    const MutexLock lock(mutex_);
    if (failed_) return;
    entries = take_group();
    last = written_;
  }

  auto written = write(entries, last);
  if (!written) {
    const Error& error = written.error();
    if (error.code == Errc::full || error.code == Errc::busy) return retry_later(std::move(entries), error);
    return fail("raft log write failed: " + error.what);
  }

  const MutexLock lock(mutex_);
  writing_ = false;
  written_ = entries.back()->index;
  to_sync_.push_back({std::move(entries), std::move(*written)});
  wake_syncer();
  wake_writer();
}

// Writes `entries`, after truncating the logs if they replace existing entries. `last` is the last entry in
// the logs.
Result<qlog::WrittenGroup> LogWriter::write(const std::vector<EntryPtr>& entries, EntryIndex last) {
  if (const EntryIndex first = entries.front()->index; first <= last) {
    if (auto truncated = parts_.logs.truncate(first); !truncated) return std::move(truncated).error();
    parts_.log.info("log_truncated", {{"from", first.value}, {"to", last.value}});
    const MutexLock lock(mutex_);
    written_ = EntryIndex{first.value - 1};
  }
  SmallVector<qlog::EntryToWrite, 8> group;
  group.reserve(entries.size());
  for (const auto& entry : entries) group.push_back(entry->to_write(entry->stamp));
  return parts_.logs.write_group({group.data(), group.size()});
}

void LogWriter::retry_later(std::vector<EntryPtr> entries, const Error& cause) {
  const EntryIndex first = entries.front()->index;
  {
    const MutexLock lock(mutex_);
    waiting_.insert(waiting_.begin(), std::make_move_iterator(entries.begin()),
                    std::make_move_iterator(entries.end()));
  }
  events_.on_blocked(first, cause);
  const MutexLock lock(mutex_);
  writing_ = !waiting_.empty();
  if (writing_) parts_.writer.post_after(kBlockedWaitUs, [this] { write_group(); });
}

// Syncs the oldest written batch of entries. Runs on the syncer thread, with `syncing_` set.
void LogWriter::sync_group() {
  Group group;
  {
    const MutexLock lock(mutex_);
    if (failed_) return;
    group = std::move(to_sync_.front());
    to_sync_.pop_front();
    // Start the write of the next batch with post(). With defer(), it would not start until the current task
    // ends, and this task is about to block in fsync.
    wake_writer(&Executor::post);
  }
  make_durable(std::move(group));
}

void LogWriter::make_durable(Group group) {
  if (auto synced = parts_.logs.sync(group.written); !synced)
    return fail("raft log fsync failed: " + synced.error().what);
  ++totals_.groups;
  totals_.syncs += group.written.logs.size();
  report(std::move(group.entries));
  const MutexLock lock(mutex_);
  syncing_ = false;
  wake_syncer();
  wake_writer();
}

void LogWriter::report(std::vector<EntryPtr> entries) {
  totals_.entries += entries.size();
  for (const auto& entry : entries)
    for (const auto& message : entry->messages) totals_.messages += message.count;
  events_.on_durable(std::move(entries));
}

void LogWriter::fail(std::string why) {
  {
    const MutexLock lock(mutex_);
    if (std::exchange(failed_, true)) return;
  }
  // Post empty tasks to wake stop(), which may be waiting for the writer thread or the syncer thread.
  parts_.writer.post([] {});
  parts_.syncer.post([] {});
  parts_.log.error("log_stopped", {{"reason", why}});
  events_.on_failed(Error{Errc::unavailable, std::move(why)});
}

}  // namespace queen::replica
