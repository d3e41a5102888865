#include "postgres/source/copier.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/invariant.h"
#include "base/json_escape.h"
#include "base/text.h"
#include "base/time_units.h"
#include "connector/model/alarms.h"
#include "machine/model/numbered_topic.h"
#include "postgres/source/layout_row.h"
#include "postgres/source/queues.h"
#include "postgres/source/row_types.h"
#include "wire/json.h"

namespace queen::postgres {
namespace {

constexpr std::int64_t kCopyPauseUs = 250 * kMsUs;

// Kafka's consumers divide the numbered partitions among them, so each of those needs a marker.
std::vector<std::string> marker_partitions(const Context& context, const RowFormat& format) {
  const SourceTable& table = format.table();
  std::int32_t count = table.partition_by.partitions;
  if (table.partition_by.kind == PartitionBy::Kind::single) return {"all"};

  if (table.partition_by.kind != PartitionBy::Kind::hash) {
    const auto topic =
        machine::placing_topic(context.broker.queries().state().rows().read(), context.tenant, table.queue);
    if (!topic || topic->keyed) return {partition_name(std::array{Cell()})};
    count = topic->partitions;
  }

  std::vector<std::string> names;
  names.reserve(static_cast<std::size_t>(count));
  for (std::int32_t number = 0; number < count; ++number) names.push_back(std::to_string(number));
  return names;
}

}  // namespace

std::string random_mark(Random& random) {
  const std::uint64_t high = random.secret();
  const std::uint64_t low = random.secret();
  return fmt::format("queen:{:016x}{:016x}", high, low);
}

void announce_columns(const Context& context, SessionTable& table, const RowFormat& format,
                      Committer& committer) {
  if (table.announced == format.columns()) return;
  table.announced = format.columns();
  committer.attach(record_layout(table.settings));
  committer.attach(announce_types(context.name, table.settings, table.announced, table.catalog.key,
                                  OpenDecimals{is_upgraded(context)}));
}

Done check_event_size(const Context& context, const SourceTable& table, Row before, Row after) {
  const auto total = [&](const auto& size_of) {
    std::size_t bytes = 0;
    for (const Row row : {before, after})
      for (const Cell& cell : row) bytes += size_of(cell.text);
    return bytes;
  };

  // Twice the limit leaves room for a row that has nothing but quotes. Most rows need not be scanned.
  constexpr std::size_t kEscapeBytesMax = 6;
  const std::size_t bytes_max = 2 * context.row_bytes_max;
  if (total([](std::string_view text) { return kEscapeBytesMax * text.size(); }) <= bytes_max) return {};
  const std::size_t bytes = total([](std::string_view text) { return json_escaped_bytes(text); });
  if (bytes <= bytes_max) return {};

  return ConnectorError{Code::row_too_large,
                        fmt::format("a row of {} has {} bytes as JSON, and the limit is {}; raise "
                                    "QUEEN_CONNECTORS_ROW_MAX_BYTES to half of that",
                                    table.table.text(), bytes, bytes_max)};
}

Copier::Copier(Parts parts)
    : parts_(parts),
      account_(parts.context.broker.admin().held_memory().account(parts.context.tenant)),
      charge_(*account_) {
  follow_pointer();
}

// A chunk that was read before the check must not get its generation, so it is read again.
void Copier::follow_pointer() {
  if (current_ && parts_.tables[*current_].settings.outbox) return;
  forget_chunk();

  if (!current_) finished_rows_ = 0;
  rows_estimate_ = finished_rows_;
  for (std::size_t table = 0; table < parts_.tables.size(); ++table) {
    const std::optional<PendingCopy>& copy = parts_.committer.pointer().tables[table].copy;
    if (!copy) continue;
    const std::optional<std::uint64_t>& rows = parts_.tables[table].catalog.rows_estimate;
    const bool is_known = rows_estimate_ && rows && !(copy->repair && copy->repair->range);
    rows_estimate_ = is_known ? std::optional(*rows_estimate_ + *rows) : std::nullopt;
  }
  choose_table();
}

void Copier::forget_chunk() {
  chunk_.reset();
  mark_.clear();
  std::ignore = charge_.set(0);
}

// Outboxes come first, because their inserts are not pushed until their rows are.
void Copier::choose_table() {
  current_.reset();
  for (std::size_t table = 0; table < parts_.tables.size(); ++table) {
    const bool goes_first =
        !current_ || (parts_.tables[table].settings.outbox && !parts_.tables[*current_].settings.outbox);
    if (is_pending(table) && goes_first) current_ = table;
  }

  mark_.clear();
  chunk_rows_max_ = parts_.settings.snapshot_chunk_rows;
  show_progress();
}

void Copier::show_progress() const {
  std::optional<CopyStatus>& status = parts_.context.figures.copy;
  status.reset();
  if (!current_) return;

  const std::vector<FollowedTable>& tables = parts_.committer.pointer().tables;
  status = CopyStatus{.tables = static_cast<std::uint32_t>(tables.size()),
                      .table = tables[*current_].table,
                      .rows = finished_rows_,
                      .rows_estimate = rows_estimate_};
  if (const auto& repair = tables[*current_].copy->repair) status->reason = repair->reason;

  for (const FollowedTable& table : tables) {
    if (table.copy)
      status->rows += table.copy->rows;
    else
      ++status->tables_done;
  }
}

std::optional<std::int64_t> Copier::due_us() const {
  if (!current_ || !mark_.empty()) return std::nullopt;
  return not_before_us_;
}

Task<Done> Copier::step() {
  const SessionTable& table = parts_.tables[*current_];
  const PendingCopy pending = *parts_.committer.pointer().tables[*current_].copy;
  if (table.settings.outbox) {
    mark_ = pending.mark;
    co_return co_await parts_.database.emit_outbox(table.settings, mark_);
  }

  if (oldest_xid_ < pending.xid_barrier) {
    const auto snapshot = co_await parts_.database.snapshot();
    if (!snapshot) co_return snapshot.error();
    oldest_xid_ = snapshot->xmin;
  }
  if (oldest_xid_ < pending.xid_barrier) {
    wait_for_barrier();
    co_return {};
  }
  waiting_since_us_.reset();
  is_blocked_ = false;

  if (auto done = co_await parts_.visibility.wait(); !done) co_return done;
  co_return co_await read_chunk(pending);
}

void Copier::wait_for_barrier() {
  const std::int64_t now_us = parts_.context.clock().mono_us();
  not_before_us_ = now_us + kCopyPauseUs;
  if (!waiting_since_us_) waiting_since_us_ = now_us;
  if (is_blocked_ || now_us - *waiting_since_us_ < 10 * kSecondUs) return;

  is_blocked_ = true;
  parts_.context.report(
      {Code::database,
       fmt::format("the copy of {} waits until transaction {} has ended, which may have written to it "
                   "unseen; look for that backend_xid in pg_stat_activity, and in pg_prepared_xacts",
                   parts_.tables[*current_].settings.table.text(), static_cast<std::uint32_t>(oldest_xid_))});
}

Task<Done> Copier::read_chunk(const PendingCopy& pending) {
  const SessionTable& table = parts_.tables[*current_];
  auto after = unseal_key(parts_.context, pending.last_key);
  if (!after) co_return after.error();

  ChunkRequest request{
      .table = table.settings,
      .accepts = [&table](const Shape& shape) { return has_shape(table.fingerprint, shape); },
      .columns = {},
      .range = pending.repair ? pending.repair->range : std::nullopt,
      .after = *std::move(after),
      .rows_max = chunk_rows_max_,
      .bytes_max = reserve_bytes(charge_, parts_.settings.max_bundle_bytes),
      .mark = random_mark(parts_.context.random)};
  for (const FingerprintColumn& column : table.fingerprint.columns)
    if (column.is_in_events() && table.settings.selects(column.name)) request.columns.push_back(column.name);

  auto found = co_await parts_.database.read_chunk(request);
  if (!found) co_return found.error();
  std::optional<ChunkRows>& read = *found;
  if (!read) {
    parts_.watcher.check_soon();
    not_before_us_ = parts_.context.clock().mono_us() + kCopyPauseUs;
    forget_chunk();
    co_return {};
  }

  parts_.watcher.note_chunk(*current_, *read);
  auto format = RowFormat::of(table.settings, std::move(read->columns), table.catalog.key);
  if (!format) co_return format.error();

  // The rows beyond the limit on bytes have been sent for nothing, so ask for little more than has fitted.
  const std::size_t rows = read->rows.size();
  chunk_rows_max_ = static_cast<std::uint32_t>(
      std::min<std::size_t>(rows + rows / 4 + 1, parts_.settings.snapshot_chunk_rows));

  chunk_.emplace(*std::move(format), std::move(read->rows), request.bytes_max);
  is_last_chunk_ = read->is_last;
  mark_ = request.mark;
  co_return {};
}

void Copier::apply(std::size_t table, const RowFormat& format, const pgoutput::Change& change) {
  if (chunk_ && table == current_) chunk_->apply(format, change);
}

void Copier::truncate(std::size_t table) {
  if (chunk_ && table == current_) chunk_->truncate();
}

Task<Done> Copier::take(const pgoutput::Emitted& message) {
  if (!message.transactional || !current_) co_return {};

  if (chunk_ && message.prefix == mark_) {
    if (!chunk_->is_spoiled())
      if (auto done = co_await push_chunk(); !done) co_return done;
    forget_chunk();
    co_return {};
  }

  // The rows of any outbox may arrive, since an earlier session may have asked for them.
  const std::vector<FollowedTable>& tables = parts_.committer.pointer().tables;
  const auto outbox = std::ranges::find_if(tables, [&](const FollowedTable& table) {
    return table.copy && !table.copy->mark.empty() && table.copy->mark == message.prefix;
  });
  if (outbox == tables.end() || !parts_.position.is_verified()) co_return {};

  const auto table = static_cast<std::size_t>(outbox - tables.begin());
  if (message.content.empty()) co_return co_await finish_outbox(table);
  co_return co_await take_outbox_row(table, message.content);
}

Task<Done> Copier::push_chunk() {
  const std::size_t table = *current_;
  const Chunk& chunk = *chunk_;
  Bundle& bundle = parts_.committer.bundle();
  announce_columns(parts_.context, parts_.tables[table], chunk.format(), parts_.committer);

  // The last cut counts one row more than the chunk has, so that it differs from all others even if there are
  // none.
  const std::size_t whole = chunk.size() + 1;
  const PendingCopy pending = *parts_.committer.pointer().tables[table].copy;
  const std::uint64_t rows_before = pending.rows,
                      gen = parts_.committer.pointer().tables[table].gen.value_or(0);
  const Committer::Amend amend = [&](Pointer& pointer, std::size_t chunk_rows) {
    std::optional<PendingCopy>& copy = pointer.tables[table].copy;
    if (chunk_rows == whole && is_last_chunk_) return pointer.tables[table].finish_copy();

    const std::size_t rows = std::min(chunk_rows, chunk.size());
    copy->rows = rows_before + rows;
    if (rows > 0) copy->last_key = seal_key(parts_.context, chunk.key_of(rows - 1));
  };

  const bool ends_repair = is_last_chunk_ && pending.repair;
  const bool has_markers = ends_repair && !shares_events(parts_.context, chunk.format().table());
  if (ends_repair && !has_markers)
    if (auto done = co_await report_lacking_marker(); !done) co_return done;

  std::vector<Cell> cells;
  std::uint64_t pushed = 0;
  for (std::size_t index = 0; index < chunk.size(); ++index) {
    if (chunk.row(index) == nullptr) continue;
    assign_cells(cells, *chunk.row(index));
    if (auto done = check_event_size(parts_.context, chunk.format().table(), {}, cells); !done) {
      // The bundle must not keep cuts of this chunk, which only `amend` can record.
      const Done committed = co_await parts_.committer.commit_whole(amend);
      co_return committed ? done : committed;
    }
    parts_.events.add_copied(chunk.format(), cells, index, gen);
    ++pushed;

    const std::size_t chunk_rows = index + 1 == chunk.size() && !has_markers ? whole : index + 1;
    bundle.cut({.progress = parts_.position.progress(), .is_boundary = true, .chunk_rows = chunk_rows});
    if (parts_.committer.is_full())
      if (auto done = co_await parts_.committer.make_room(amend); !done) co_return done;
  }

  if (has_markers) {
    if (auto done = co_await push_markers(*pending.repair, amend); !done) co_return done;
  } else if (chunk.size() == 0 || chunk.row(chunk.size() - 1) == nullptr) {
    bundle.cut({.progress = parts_.position.progress(), .is_boundary = true, .chunk_rows = whole});
  }
  if (auto done = co_await parts_.committer.commit_whole(amend); !done) co_return done;

  parts_.context.figures.snapshot_rows += pushed;
  if (is_last_chunk_) {
    finished_rows_ += rows_before + chunk.size();
    parts_.watcher.check_soon();  // which lets the lake publish the table
    choose_table();
  }
  show_progress();
  co_return {};
}

Task<Done> Copier::report_lacking_marker() {
  const SourceTable& table = parts_.tables[*current_].settings;
  connector::Alarm alarm{
      .code = Code::differs,
      .message =
          fmt::format("another source also sends a table {} to the queue {}, so rows that vanish without "
                      "an event stay in its copies; give each source a queue of its own",
                      table.table.text(), table.queue)};

  std::vector<machine::KvOp> rows;
  if (auto row = connector::raise_alarms(parts_.context, {std::move(alarm)})) rows.push_back(*std::move(row));
  return parts_.committer.replace(parts_.committer.pointer(), std::move(rows));
}

// The copy ends with the last marker. If the session ends before that, the next one repeats them all.
Task<Done> Copier::push_markers(const Repair& repair, const Committer::Amend& amend) {
  const std::uint64_t gen = parts_.committer.pointer().tables[*current_].gen.value_or(0);
  INVARIANT(repair.gen != 0 && repair.gen <= gen, "a marker would remove the rows of its own copy");
  const std::size_t rows = chunk_->size();
  const std::vector<std::string> partitions = marker_partitions(parts_.context, chunk_->format());

  for (std::size_t index = 0; index < partitions.size(); ++index) {
    parts_.events.add_marker(chunk_->format(), partitions[index], repair, rows + index, gen);
    const std::size_t chunk_rows = index + 1 == partitions.size() ? rows + 1 : rows;
    parts_.committer.bundle().cut(
        {.progress = parts_.position.progress(), .is_boundary = true, .chunk_rows = chunk_rows});
    if (parts_.committer.is_full())
      if (auto done = co_await parts_.committer.make_room(amend); !done) co_return done;
  }
  co_return {};
}

Task<Done> Copier::take_outbox_row(std::size_t table, std::string_view content) {
  const auto index = parts_.position.next_change();
  if (!index) co_return {};

  const auto values = is_utf8(content) ? wire::from_json<TextRow>(content, "a row") : Error{};
  if (!values)
    co_return ConnectorError{Code::protocol, "the replication stream has an unreadable row of an outbox"};

  const SessionTable& outbox = parts_.tables[table];
  OutboxRow row = outbox_row_of(outbox.settings, outbox.catalog.columns, {});
  // An earlier session may have asked for the rows, with a document that had more columns or fewer.
  for (std::size_t column = 0; column < std::min(values->size(), row.cells.size()); ++column)
    row.cells[column] = cell_of((*values)[column]);

  if (auto done = check_event_size(parts_.context, outbox.settings, {}, row.cells); !done) co_return done;
  if (!parts_.events.add_outbox_row(outbox.settings, row, *index)) ++parts_.context.figures.rejected;
  ++parts_.context.figures.snapshot_rows;
  ++finished_rows_;
  parts_.committer.bundle().cut({.progress = parts_.position.progress()});
  co_return {};
}

Task<Done> Copier::finish_outbox(std::size_t table) {
  parts_.committer.bundle().cut(
      {.progress = parts_.position.progress(), .is_boundary = true, .chunk_rows = 1});
  const Committer::Amend amend = [table](Pointer& pointer, std::size_t) {
    pointer.tables[table].finish_copy();
  };
  if (auto done = co_await parts_.committer.commit_whole(amend); !done) co_return done;

  if (table == current_) choose_table();
  show_progress();
  co_return {};
}

}  // namespace queen::postgres
