#include "postgres/source/watcher.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/invariant.h"
#include "base/time_units.h"
#include "connector/model/alarms.h"
#include "postgres/source/fingerprint_row.h"
#include "query/state/state_reads.h"

namespace queen::postgres {
namespace {

constexpr std::int64_t kCheckSecondsMax = 5, kCheckPauseUs = 250 * kMsUs;

connector::Alarm unrepaired_alarm(const SourceTable& table, const Doubts& doubts) {
  return {.code = Code::differs,
          .message = fmt::format("copies of {0} may differ from it, because {1}; to repair them, resync the "
                                 "table {0}",
                                 table.table.text(), doubts.reason)};
}

// A queue that keeps the last messages of each partition would lose the marker of a range to the next one.
bool drops_earlier_markers(const Context& context, const SourceTable& table) {
  const auto queue = context.broker.queries().state().queue_options(context.tenant, table.queue);
  return queue && queue->retention_messages > 0;
}

}  // namespace

Watcher::Watcher(Parts parts, Watch watch)
    : parts_(parts),
      is_stored_(parts.committer.pointer().watch.has_value()),
      horizon_(watch.horizon),
      timeline_(watch.timeline),
      records_(parts.context, parts.database, parts.tables, parts.committer),
      due_us_(parts.context.clock().mono_us()) {
  for (const SessionTable& table : parts_.tables) {
    notes_.push_back(watch.notes[table.settings.table.text()]);
    read_ahead_.push_back(watch.read_ahead[table.settings.table.text()]);
  }
  remember();
}

// Notes. Each will be compared with the check after some fingerprint. What that has needs no note, since its
// loss is a difference.

const Fingerprint& Watcher::next_fingerprint(std::size_t table, bool is_later) const {
  return is_later ? *waiting_->reading.tables[table] : parts_.tables[table].fingerprint;
}

void Watcher::note(std::size_t table, const Notes& notes, bool is_later) {
  INVARIANT(is_watched(table), "an outbox has no fingerprint");
  if (!(is_later ? waiting_->later_notes : notes_)[table].add(notes)) return;

  remember();
  if (!waiting_ || notes.is_truncated || notes.is_incomplete) check_soon();
}

void Watcher::note_columns(std::size_t table, std::span<const Column> columns) {
  const NotedColumns noted = NotedColumns::of(columns);
  if (!noted.begin(next_fingerprint(table, is_unseen()))) note(table, {.columns = {noted}}, is_unseen());
}

void Watcher::note_leaf(std::size_t table, Oid leaf) {
  if (next_fingerprint(table, is_unseen()).find_leaf(leaf) == nullptr)
    note(table, {.leaves = {leaf}}, is_unseen());
}

void Watcher::note_label(std::size_t table, Oid type, std::string_view label, bool is_later) {
  const std::uint64_t id = label_id(type, label);
  if (next_fingerprint(table, is_later).find_label(id) == nullptr) note(table, {.labels = {id}}, is_later);
}

void Watcher::note_row(std::size_t table, const RowFormat& format, Row row) {
  if (row.empty()) return;
  for (const std::size_t column : format.enum_columns())
    if (row[column].kind == Cell::Kind::text)
      note_label(table, format.columns()[column].type.oid, row[column].text, is_unseen());
}

void Watcher::note_read_ahead(std::size_t table, Lsn position) {
  if (std::exchange(read_ahead_[table], position) != position) remember();
}

void Watcher::note_chunk(std::size_t table, const ChunkRows& chunk) {
  INVARIANT(!waiting_, "a chunk would get the generation of a check that is older than it");
  for (const Oid leaf : chunk.leaves)
    if (parts_.tables[table].fingerprint.find_leaf(leaf) == nullptr)
      note(table, {.leaves = {leaf}}, /*is_later=*/false);

  for (std::size_t column = 0; column < chunk.columns.size(); ++column) {
    const ValueType& type = chunk.columns[column].type;
    if (!type.is_enum || type.is_array) continue;
    for (const TextRow& row : chunk.rows)
      if (const auto& label = row[column]) note_label(table, type.oid, *label, /*is_later=*/false);
  }
}

Task<ConnectorResult<const Fingerprint*>> Watcher::look_ahead(std::size_t table) {
  if (!ahead_ || !ahead_->snapshot.sees(xid_)) {
    if (auto done = co_await parts_.visibility.wait(); !done) co_return done.error();
    auto reading = co_await parts_.database.fingerprints();
    if (!reading) co_return reading.error();
    ahead_ = *std::move(reading);
  }

  std::optional<Fingerprint>& found = ahead_->tables[table];
  co_return found ? &*found : &found.emplace();
}

Watch Watcher::watch_with(std::uint64_t horizon, std::span<const Notes> notes) const {
  const Pointer& pointer = parts_.committer.pointer();
  Watch watch{.horizon = horizon, .timeline = timeline_};
  for (std::size_t table = 0; table < notes.size(); ++table) {
    const std::string& name = pointer.tables[table].table;
    if (notes[table] != Notes()) watch.notes[name] = notes[table];
    if (read_ahead_[table] > pointer.position) watch.read_ahead[name] = read_ahead_[table];
  }
  return watch;
}

// The first check of the next session sees every transaction that has been committed here (visibility.h), so
// the pointer needs only one list.
void Watcher::remember() {
  if (!is_stored_) return;

  std::vector<Notes> notes = notes_;
  for (std::size_t table = 0; waiting_ && table < notes.size(); ++table)
    notes[table].add(waiting_->later_notes[table]);
  parts_.committer.remember(watch_with(horizon_, notes));
}

// Checks.

std::optional<std::int64_t> Watcher::due_us() const {
  return waiting_ ? std::nullopt : std::optional(due_us_);
}

void Watcher::check_soon() {
  due_us_ = std::min(due_us_, checked_us_ + kCheckPauseUs);
}

Task<Done> Watcher::check() {
  INVARIANT(!waiting_, "two checks would take effect in no order");
  Context& context = parts_.context;
  checked_us_ = context.clock().mono_us();
  due_us_ = checked_us_ + std::min(kCheckSecondsMax, parts_.settings.heartbeat_seconds) * kSecondUs;
  if (!is_stored_ && is_upgraded(context)) co_return co_await store_after_upgrade();

  if (auto done = co_await parts_.visibility.wait(); !done) co_return done;
  if (is_stored_) co_await records_.read_columns();
  const std::int64_t wall_us = context.clock().wall_us();
  auto reading = co_await parts_.database.fingerprints();
  if (!reading) co_return reading.error();

  const auto unchanged = find_unchanged(*reading);
  if (!unchanged) co_return unchanged.error();
  if (needs_new_session_) co_return {};
  if (is_stored_)
    if (auto done = co_await records_.record(*unchanged); !done) co_return done;

  Check check{.reading = *std::move(reading), .wall_us = wall_us};
  check.harmless.resize(notes_.size());
  check.later_notes.resize(notes_.size());
  if (!std::ranges::contains(*unchanged, false)) {
    adopt(check, std::vector<Doubts>(notes_.size()));
    co_return {};
  }

  const auto is_decided = co_await probe_leaves(check);
  if (!is_decided) co_return is_decided.error();
  undecided_checks_ = *is_decided ? 0 : undecided_checks_ + 1;
  if (!*is_decided) co_return {};

  const auto mark = co_await parts_.database.mark_position();
  if (!mark) co_return mark.error();
  check.mark = *mark;
  waiting_ = std::move(check);
  co_return {};
}

// Hands what is in memory to the next session, which may also alter the publication for this release.
Task<Done> Watcher::store_after_upgrade() {
  if (auto done = co_await parts_.visibility.wait(); !done) co_return done;

  Pointer pointer = parts_.committer.pointer();
  pointer.watch = watch_with(horizon_, notes_);
  std::vector<machine::KvOp> rows;
  for (std::size_t table = 0; table < notes_.size(); ++table) {
    if (!is_watched(table)) continue;
    const std::string& name = pointer.tables[table].table;
    rows.push_back(store_fingerprint(parts_.context.name, name, parts_.tables[table].fingerprint));
  }

  needs_new_session_ = true;
  co_return co_await parts_.committer.replace(std::move(pointer), std::move(rows));
}

// Returns for each table whether its fingerprint is the same, and all its notes are found. Also completes the
// reading.
ConnectorResult<std::vector<bool>> Watcher::find_unchanged(CatalogReading& reading) {
  INVARIANT(reading.tables.size() == notes_.size(), "a table has no place in the reading");
  std::vector<bool> unchanged(notes_.size(), true);
  for (std::size_t index = 0; index < notes_.size(); ++index) {
    if (!is_watched(index)) continue;
    const SessionTable& table = parts_.tables[index];
    std::optional<Fingerprint>& now = reading.tables[index];

    // A new session mends the publication, or says what is missing. Its first check then finds the
    // difference.
    if (!now || now->oid != table.catalog.oid || now->membership != table.catalog.membership) {
      needs_new_session_ = true;
      return unchanged;
    }

    select_columns(*now, table.settings);
    if (*now == table.fingerprint) {
      unchanged[index] = notes_[index] == Notes() || !find_doubts(*now, *now, {}, notes_[index]).any();
      continue;
    }
    if (auto done = check_selection_is_kept(table.settings, table.fingerprint, *now); !done)
      return done.error();
    unchanged[index] = false;
  }
  return unchanged;
}

// Returns false if the next check has to decide. A leaf that stays locked counts as changed in the end, or it
// would hold back the repairs of all tables.
Task<ConnectorResult<bool>> Watcher::probe_leaves(Check& check) {
  constexpr std::uint32_t kUndecidedChecksMax = 3;
  const std::uint64_t horizon =
      horizon_ <= check.reading.snapshot.xmax ? horizon_ : 0;  // unless it was restored

  for (std::size_t table = 0; table < notes_.size(); ++table) {
    if (!is_watched(table)) continue;
    const Fingerprint& before = parts_.tables[table].fingerprint;

    for (const FingerprintLeaf& leaf : check.reading.tables[table]->leaves) {
      const FingerprintLeaf* was = before.find_leaf(leaf.oid);
      if (was != nullptr && was->file == leaf.file) continue;

      const auto rows = co_await parts_.database.probe_leaf(leaf.oid, horizon);
      if (!rows) co_return rows.error();
      if (*rows == LeafRows::unknown && undecided_checks_ < kUndecidedChecksMax) co_return false;
      if (*rows == (was != nullptr ? LeafRows::some_old : LeafRows::none))
        check.harmless[table].insert(leaf.oid);
    }
  }
  co_return true;
}

Task<Done> Watcher::take_effect() {
  INVARIANT(waiting_.has_value(), "no check waits");
  if (auto done = co_await parts_.committer.commit_whole(); !done) co_return done;
  INVARIANT(parts_.committer.bundle().messages() == 0, "events of the old generation would follow its end");

  Check check = *std::exchange(waiting_, std::nullopt);
  std::vector<Doubts> doubts(notes_.size());
  for (std::size_t table = 0; table < notes_.size(); ++table)
    if (is_watched(table))
      doubts[table] = find_doubts(parts_.tables[table].fingerprint, *check.reading.tables[table],
                                  check.harmless[table], notes_[table]);

  if (is_stored_) {
    if (auto done = co_await store(check, doubts); !done) co_return done;
  } else if (std::ranges::any_of(doubts, &Doubts::any)) {
    postpone(check, doubts);
    co_return {};
  }

  // Only a clean check lets the lake go on.
  adopt(check, doubts);
  check_soon();
  co_return {};
}

// The last release knows no markers. Every check of this session finds the same doubt again, until one may
// repair it. Nothing may be stored for another session, so the operator is told.
void Watcher::postpone(const Check& check, std::span<const Doubts> doubts) {
  std::vector<std::string>& advice = parts_.context.figures.advice;
  for (std::size_t table = 0; table < notes_.size(); ++table) {
    notes_[table].add(check.later_notes[table]);
    if (!doubts[table].any()) continue;

    std::string text = unrepaired_alarm(parts_.tables[table].settings, doubts[table]).message +
                       " once all nodes are upgraded";
    if (std::ranges::count(advice, text) > 0) continue;
    parts_.context.log.warn("repair_postponed", {{"message", text}});
    advice.push_back(std::move(text));
  }
}

Task<Done> Watcher::store(const Check& check, std::span<const Doubts> doubts) {
  Context& context = parts_.context;
  const bool repairs = parts_.settings.repair && parts_.settings.snapshot != SnapshotMode::never;
  ConnectorResult<std::uint64_t> barrier = 0;
  if (repairs && std::ranges::any_of(doubts, &Doubts::any)) barrier = co_await parts_.database.new_xid();
  if (!barrier) co_return barrier.error();

  Pointer pointer = parts_.committer.pointer();
  pointer.watch = watch_with(check.reading.snapshot.xmin, check.later_notes);
  std::vector<machine::KvOp> rows;
  std::vector<connector::Alarm> alarms;

  for (std::size_t index = 0; index < doubts.size(); ++index) {
    if (!is_watched(index)) continue;
    const SessionTable& table = parts_.tables[index];
    const Fingerprint& now = *check.reading.tables[index];
    FollowedTable& followed = pointer.tables[index];

    followed.oid = now.oid;
    followed.membership = now.membership;
    if (now != table.fingerprint) rows.push_back(store_fingerprint(context.name, followed.table, now));

    if (!doubts[index].any()) continue;
    if (!repairs) {
      alarms.push_back(unrepaired_alarm(table.settings, doubts[index]));
      followed.differs_at = next_log_time(context);
      continue;
    }
    const Doubts all{.reason = doubts[index].reason};
    followed.add_repairs(drops_earlier_markers(context, table.settings) ? all : doubts[index], *barrier,
                         context.clock().wall_us(), next_log_time(context));
  }

  if (!alarms.empty())
    if (auto row = connector::raise_alarms(context, std::move(alarms))) rows.push_back(*std::move(row));
  if (auto done = co_await parts_.committer.replace(std::move(pointer), std::move(rows)); !done)
    co_return done;

  for (std::size_t index = 0; repairs && index < doubts.size(); ++index) {
    if (!doubts[index].any()) continue;
    context.figures.repairs += std::max<std::size_t>(doubts[index].ranges.size(), 1);
    context.log.info("repair_begun", {{"table", parts_.tables[index].settings.table.text()},
                                      {"reason", doubts[index].reason},
                                      {"ranges", doubts[index].ranges.size()}});
  }
  co_return {};
}

void Watcher::adopt(Check& check, std::span<const Doubts> doubts) {
  for (std::size_t index = 0; index < doubts.size(); ++index) {
    if (!is_watched(index)) continue;
    SessionTable& table = parts_.tables[index];
    Fingerprint& now = *check.reading.tables[index];

    // The stream does not describe the table again, and reads have the types of its key from the start.
    const bool is_redefined = now.oid != table.fingerprint.oid || now.columns != table.fingerprint.columns;
    const bool withholds = table.streamed && table.streamed->withholds_columns();
    if (is_redefined && (doubts[index].any() || withholds)) needs_new_session_ = true;
    table.fingerprint = std::move(now);
  }

  notes_ = std::move(check.later_notes);
  horizon_ = check.reading.snapshot.xmin;
  remember();
  parts_.context.figures.checked_us = check.wall_us;
}

}  // namespace queen::postgres
