#include "sink/table/table_writer.h"

#include <utility>

#include "sink/bucket/last_window.h"
#include "sink/table/window_files.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kCatchUpRetryUs = 60 * kSecondUs;
constexpr std::int64_t kHintRetryUs = 5 * kSecondUs;
constexpr std::int64_t kAdoptionWaitUs = 50'000;

const char* snapshot_operation(Operation operation) {
  if (operation == Operation::append) return "append";
  if (operation == Operation::erase) return "overwrite";
  return operation == Operation::expire || operation == Operation::repair ? "delete" : "replace";
}

// Very short windows must not make every commit large, nor the metadata too large for the catalog to read.
std::size_t snapshots_max(const SinkContext& sink) {
  constexpr std::uint64_t kPerDay = 1000, kDownloadBytesEach = 16 << 10;
  const std::uint64_t wanted = kPerDay * static_cast<std::uint64_t>(std::max(sink.unit.snapshot_days, 1));
  const std::uint64_t readable = download_bytes_max(sink.unit, sink.node) / kDownloadBytesEach;
  return std::clamp<std::size_t>(std::min(wanted, readable), 100, iceberg::kSnapshotsMax);
}

}  // namespace

std::int64_t snapshot_age_us(const SinkContext& sink) {
  return std::max(sink.unit.snapshot_days * kDayUs, sink.unit.maintenance ? delete_grace_us(sink.node) : 0);
}

std::string TableWriter::table_location() const {
  return iceberg::location_of(context_.sink.unit.bucket, table_key(context_.path));
}

bool TableWriter::is_under_other_prefix() const {
  return !stored_->location.empty() && !stored_->location.starts_with(table_location() + "/metadata/");
}

// The UUID is in every file, so a new table never reuses the key of a file that may be being deleted.
void TableWriter::start_new_table() {
  adoption_.reset();
  context_.row.missing_files.clear();
  stored_.emplace();
  stored_->table.metadata.uuid =
      make_uuid_v7(context_.sink.executor.clock().wall_us(), context_.sink.random).str();
}

// In an older copy of the lake the table only seems damaged, and a new one would omit committed windows.
Task<std::optional<RunStop>> TableWriter::discard_damaged(const Committed& pointer, const TableError& error) {
  auto stop = co_await check_bucket_not_behind(context_, lease_, pointer);
  if (stop) co_return stop;
  context_.record_error("table_replaced", error.stop.why + "; a new table adopts the windows in the bucket");
  start_new_table();
  co_return std::nullopt;
}

void TableWriter::set_table(StoredTable stored) {
  const std::uint64_t omitted = stored.table.metadata.windows_omitted;
  if (omitted > (stored_ ? stored_->table.metadata.windows_omitted : 0))
    context_.record_error("table_omits_windows",
                          fmt::format("the table omits {} of the committed windows: they are JSONL, or could "
                                      "not be found in the bucket",
                                      omitted));
  stored_ = std::move(stored);
  hint_due_us_ = INT64_MIN;
  // A late request of this owner can put back an older hint too, whose metadata the sweep would delete.
  if (context_.sink.unit.maintenance)
    earlier_requests_end_us_ = context_.now_us() + context_.sink.node.redo_wait_us;
}

iceberg::SnapshotBuilder TableWriter::begin_snapshot(std::uint64_t k, std::int64_t end_us,
                                                     std::string inventory, Operation operation) const {
  iceberg::SnapshotOptions options{.id = k,
                                   .end_us = end_us,
                                   .location = table_location(),
                                   .partitioning = partitioning_for(context_.sink.unit.align),
                                   .operation = snapshot_operation(operation),
                                   .inventory = std::move(inventory),
                                   .snapshot_age_us = snapshot_age_us(context_.sink),
                                   .snapshots_max = snapshots_max(context_.sink)};
  // A minimum would keep the removed files of a quiet queue for ever.
  if (context_.sink.unit.maintenance) options.snapshots_min = 1;
  if (operation == Operation::erase) options.snapshots_min = options.snapshots_max = 1;
  return {stored_->table, std::move(options)};
}

Task<TableResult<void>> TableWriter::load(const Committed& pointer) {
  if (!stored_ && pointer.table.empty()) start_new_table();
  if (stored_) co_return TableResult<void>();
  auto loaded = co_await store_.load(pointer.table);
  if (loaded && loaded->table.snapshot_id() > pointer.k)
    loaded =
        tl::unexpected(TableError{{QueueState::failed, pointer.table + " is ahead of the windows"}, true});
  if (loaded && loaded->table.metadata.snapshots.back().inventory != pointer.inventory)
    loaded =
        tl::unexpected(TableError{{QueueState::failed, pointer.table + " lacks a maintenance window"}, true});
  if (!loaded && !loaded.error().damaged) co_return tl::unexpected(std::move(loaded.error()));
  if (loaded) {
    set_table(std::move(*loaded));
  } else {
    auto stop = co_await discard_damaged(pointer, loaded.error());
    if (stop) co_return tl::unexpected(TableError{std::move(*stop)});
  }
  co_return TableResult<void>();
}

Task<tl::expected<std::string, RunStop>> TableWriter::append(const Committed& pointer,
                                                             const Manifest& window) {
  auto loaded = co_await load(pointer);
  if (!loaded) co_return tl::unexpected(std::move(loaded.error().stop));
  const bool maintenance = window.operation != Operation::append;
  if (window.operation == Operation::drop || (maintenance && stored_->table.snapshot_id() != pointer.k))
    start_new_table();
  if (stored_->table.snapshot_id() != pointer.k) co_return stored_->location;
  const std::int64_t end_us = maintenance ? window.committed_at_us : window.bounds.t_end;
  iceberg::SnapshotBuilder builder = begin_snapshot(
      window.bounds.k, end_us, maintenance ? window.inventory : pointer.inventory, window.operation);
  add_window(builder, window, context_.sink.unit.bucket);
  TableResult<StoredTable> written;
  if (maintenance) {
    auto applied = co_await store_.apply_changes(builder, window.inventory);
    if (!applied) written = tl::unexpected(std::move(applied.error()));
  }
  if (written) written = co_await store_.write_snapshot(builder);
  if (!written && !written.error().damaged) co_return tl::unexpected(std::move(written.error().stop));
  if (written) {
    set_table(std::move(*written));
  } else {
    auto stop = co_await discard_damaged(pointer, written.error());
    if (stop) co_return tl::unexpected(std::move(*stop));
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
  if (table_k == pointer.k || pointer.dropped || context_.interrupt.any()) co_return TableResult<void>();
  if (!adoption_) {
    context_.log.info("table_adopts_windows", {{"from", table_k + 1}, {"to", pointer.k}});
    adoption_.emplace(context_, lease_, begin_snapshot(pointer.k, pointer.t_end, pointer.inventory), pointer,
                      table_k);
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
    if (error.damaged) {
      auto stop = co_await discard_damaged(pointer, error);
      if (stop) error.stop = std::move(*stop);
    }
    if (error.stop.state == QueueState::fenced || error.stop.continuable)
      co_return tl::unexpected(std::move(error.stop));
    // An interrupt has no message. The run goes on, because it may have a window to commit.
    error_ = error.stop.why;
    if (!error_.empty()) context_.log.error("table_behind", {{"reason", error_}, {"retry_ms", 60000}});
    retry_at_us_ = context_.now_us() + kCatchUpRetryUs;
  }
  co_return stored_ ? stored_->location : pointer.table;
}

Task<void> TableWriter::publish() {
  TableStatus status{.metadata = "", .error = error_};
  if (stored_ && stored_->table.snapshot_id() > 0) {
    const iceberg::TableMetadata& metadata = stored_->table.metadata;
    const iceberg::Snapshot& current = metadata.snapshots.back();
    status = {stored_->location,
              current.id,
              metadata.windows_omitted,
              error_,
              current.total.records,
              current.total.files,
              current.total.bytes,
              metadata.snapshots.size(),
              metadata.snapshots.front().timestamp_ms * 1000};
    status.snapshots_capped = status.snapshots >= snapshots_max(context_.sink);
  }
  context_.row.table = status;
  // The lake under an earlier prefix may have newer snapshots, if the data directory is from a backup.
  if (status.metadata.empty() || is_under_other_prefix() || context_.now_us() < hint_due_us_) co_return;
  context_.publish();
  // A late request of the previous owner can put back an older hint, so it is written again afterwards.
  const bool final = context_.now_us() >= earlier_requests_end_us_;
  const bool written = co_await store_.write_hint(status.metadata);
  context_.hinted_table = written ? status.metadata : "";
  hint_due_us_ = !written ? context_.now_us() + kHintRetryUs : final ? INT64_MAX : earlier_requests_end_us_;
}

}  // namespace queen::sink
