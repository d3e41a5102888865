#include "sink/table/table_writer.h"

#include <utility>

#include "sink/table/window_files.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kCatchUpRetryUs = 60 * kSecondUs;
constexpr std::int64_t kHintRetryUs = 5 * kSecondUs;
constexpr std::int64_t kAdoptionWaitUs = 50'000;

iceberg::Partitioning partitioning_for(Align align) {
  if (align == Align::hour) return iceberg::Partitioning::hour;
  return align == Align::day ? iceberg::Partitioning::day : iceberg::Partitioning::none;
}

}  // namespace

std::string TableWriter::table_location() const {
  return iceberg::location_of(context_.sink.unit.bucket, table_key(context_.path));
}

bool TableWriter::is_under_other_prefix() const {
  return !stored_->location.empty() && !stored_->location.starts_with(table_location() + "/metadata/");
}

// The UUID is in every file, so a new table never reuses the key of a file that may be being deleted.
void TableWriter::start_new_table() {
  adoption_.reset();
  stored_.emplace();
  stored_->table.metadata.uuid =
      make_uuid_v7(context_.sink.executor.clock().wall_us(), context_.sink.random).str();
}

void TableWriter::discard_damaged(const TableError& error) {
  context_.record_error("table_replaced", error.stop.why + "; a new table adopts the windows in the bucket");
  start_new_table();
}

void TableWriter::set_table(StoredTable stored) {
  const std::uint64_t omitted = stored.table.metadata.windows_omitted;
  if (stored_ && omitted > stored_->table.metadata.windows_omitted)
    context_.log.warn("table_omits_windows",
                      {{"windows", omitted}, {"reason", "they are JSONL, or no longer in the bucket"}});
  stored_ = std::move(stored);
  hint_due_us_ = INT64_MIN;
}

iceberg::SnapshotBuilder TableWriter::begin_snapshot(std::uint64_t k, std::int64_t t_end) const {
  return {stored_->table,
          {.id = k,
           .end_us = t_end,
           .location = table_location(),
           .partitioning = partitioning_for(context_.sink.unit.align)}};
}

Task<TableResult<void>> TableWriter::load(const Committed& pointer) {
  if (!stored_ && pointer.table.empty()) start_new_table();
  if (stored_) co_return TableResult<void>();
  auto loaded = co_await store_.load(pointer.table);
  if (loaded && loaded->table.snapshot_id() > pointer.k)
    loaded =
        tl::unexpected(TableError{{QueueState::failed, pointer.table + " is ahead of the windows"}, true});
  if (!loaded && !loaded.error().damaged) co_return tl::unexpected(std::move(loaded.error()));
  if (loaded) {
    set_table(std::move(*loaded));
  } else {
    discard_damaged(loaded.error());
  }
  co_return TableResult<void>();
}

Task<tl::expected<std::string, RunStop>> TableWriter::append(const Committed& pointer,
                                                             const Manifest& window) {
  auto loaded = co_await load(pointer);
  if (!loaded) co_return tl::unexpected(std::move(loaded.error().stop));
  if (stored_->table.snapshot_id() != pointer.k) co_return stored_->location;
  iceberg::SnapshotBuilder builder = begin_snapshot(window.bounds.k, window.bounds.t_end);
  add_window(builder, window, context_.sink.unit.bucket);
  auto written = co_await store_.write_snapshot(builder);
  if (!written && !written.error().damaged) co_return tl::unexpected(std::move(written.error().stop));
  if (written) {
    set_table(std::move(*written));
  } else {
    discard_damaged(written.error());
  }
  co_return stored_->location;
}

Task<TableResult<void>> TableWriter::move_to_prefix() {
  if (!is_under_other_prefix() || context_.interrupt.any()) co_return TableResult<void>();
  auto moved = co_await store_.write_moved(stored_->table, table_location());
  if (!moved) co_return tl::unexpected(std::move(moved.error()));
  set_table(std::move(*moved));
  co_return TableResult<void>();
}

// Windows that are committed meanwhile are left to another, shorter adoption.
Task<TableResult<void>> TableWriter::adopt(const Committed& pointer) {
  const std::uint64_t table_k = stored_->table.snapshot_id();
  if (table_k == pointer.k || context_.interrupt.any()) co_return TableResult<void>();
  if (!adoption_) {
    context_.log.info("table_adopts_windows", {{"from", table_k + 1}, {"to", pointer.k}});
    adoption_.emplace(context_, lease_, begin_snapshot(pointer.k, pointer.t_end), pointer, table_k);
  }
  // Waiting for a permit would hold up the mirroring of this queue.
  if (!context_.sink.adoptions.available()) {
    co_await context_.interrupt.pause(kAdoptionWaitUs);
    co_return TableResult<void>();
  }
  const AsyncSemaphore::Permit permit = co_await context_.sink.adoptions.acquire();
  auto stop = co_await adoption_->read_windows();
  if (stop) co_return tl::unexpected(TableError{std::move(*stop)});
  // Even if more follow, so that a queue holds no list of files between its steps.
  auto flushed = co_await store_.write_manifests(adoption_->builder());
  if (!flushed) adoption_.reset();
  if (!flushed || !adoption_->complete()) co_return flushed;
  auto written = co_await store_.write_snapshot(adoption_->builder());
  adoption_.reset();
  if (!written) co_return tl::unexpected(std::move(written.error()));
  set_table(std::move(*written));
  co_return TableResult<void>();
}

Task<tl::expected<std::string, RunStop>> TableWriter::catch_up(const Committed& pointer) {
  if (context_.now_us() < retry_at_us_) co_return pointer.table;
  auto done = co_await load(pointer);
  if (done) done = co_await move_to_prefix();
  if (done) done = co_await adopt(pointer);
  error_.clear();
  if (!done) {
    TableError& error = done.error();
    if (error.stop.state == QueueState::fenced) co_return tl::unexpected(std::move(error.stop));
    if (error.damaged) discard_damaged(error);
    // An interrupt has no message. The run goes on, because it may have a window to commit.
    error_ = error.stop.why;
    if (!error_.empty()) context_.log.error("table_behind", {{"reason", error_}, {"retry_ms", 60000}});
    retry_at_us_ = context_.now_us() + kCatchUpRetryUs;
  }
  co_return stored_ ? stored_->location : pointer.table;
}

Task<void> TableWriter::publish() {
  TableStatus status{.metadata = "", .error = error_};
  if (stored_)
    status = {stored_->location, stored_->table.snapshot_id(), stored_->table.metadata.windows_omitted,
              error_};
  context_.row.table = status;
  // The lake under an earlier prefix may have newer snapshots, if the data directory is from a backup.
  if (status.metadata.empty() || is_under_other_prefix() || context_.now_us() < hint_due_us_) co_return;
  context_.publish();
  // A late request of the previous owner can put back an older hint, so it is written again afterwards.
  const bool final = context_.now_us() >= earlier_requests_end_us_;
  const bool written = co_await store_.write_hint(status.metadata);
  if (written) context_.hinted_table = status.metadata;
  hint_due_us_ = !written ? context_.now_us() + kHintRetryUs : final ? INT64_MAX : earlier_requests_end_us_;
}

}  // namespace queen::sink
