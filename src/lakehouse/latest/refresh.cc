#include "latest/refresh.h"

#include <algorithm>

#include "base/invariant.h"
#include "latest/decodings.h"
#include "latest/table_rows.h"

namespace queen::latest {
namespace {

// A new version keeps the columns of a source's table, so that its decimals do not lose digits at each
// repair. A column that is an open decimal now, and had another type, is sized from the copy alone.
Version first_version(const Plan& plan, const Version& former) {
  Version version{.definition = plan.definition, .through = plan.from};
  if (!plan.source || !former.shape || former.shape->kind != RowKind::source) return version;

  version.shape = former.shape;
  std::erase_if(version.shape->columns, [&plan](const SourceColumn& column) {
    const auto now = std::ranges::find(plan.source->columns, column.name, &machine::CheckedColumn::name);
    return now != plan.source->columns.end() && now->type == "decimal" &&
           (!column.type.starts_with("decimal") || column.is_array != now->is_array);
  });
  return version;
}

// Records what the messages have shown to be wrong with the version.
void add_findings(Version& version, const ChangeReader& reader, const ShapeFinder& shapes, std::int64_t now) {
  version.keyless += reader.keyless();
  if (shapes.has_found_debezium())
    version.outdated =
        Gap{.noticed_at = now, .reason = "the messages have turned out to be Debezium's events"};

  EventTables& tables = version.tables;
  const std::size_t known_tables = tables.names.size();
  for (const std::string& name : reader.tables().names) tables.add(name);
  tables.has_plain_keys = tables.has_plain_keys || reader.tables().has_plain_keys;
  if (tables.are_mixed() && (version.mixed_at == 0 || tables.names.size() > known_tables))
    version.mixed_at = now;

  if (reader.undecoded() > 0)
    version.gap =
        Gap{.noticed_at = now,
            .reason = "their schema was unknown; `queenctl lake decode` brings them back once it is known"};
  if (reader.removals().truncated_at && tables.names.size() > 1)
    version.gap = Gap{.noticed_at = now, .reason = "the truncation of one table has removed the rows of all"};
}

// Each finding is later than all before it.
std::int64_t last_finding_at(const Version& version) {
  return std::max({version.gap ? version.gap->noticed_at : 0,
                   version.outdated ? version.outdated->noticed_at : 0, version.mixed_at});
}

Task<Outcome<void>> apply_backlog(Workspace& work, Version& version, const Backlog& backlog,
                                  const ShapeOrigin& origin, OpenErasures& erasures, int new_shape,
                                  std::int64_t now) {
  // Tombstones do not show whether a queue has Debezium's events, so that is open until there is a row.
  const bool is_undecided = version.files.empty() && version.shape && version.shape->kind == RowKind::message;
  ShapeFinder shapes(version.definition, origin, is_undecided ? std::nullopt : version.shape);
  ChangeReader reader(version.definition, shapes.kind());
  SortedChanges changes(work);
  Outcome<void> done = co_await changes.collect(backlog, erasures, reader, shapes);

  if (done) {
    RowEdits edits{.changes = changes, .next = shapes.finish(new_shape)};
    if (!reader.removals().empty())
      edits.is_removed = [&reader](const Change& row) { return reader.removals().covers(row); };

    auto files = co_await edit_rows(work, version, edits);
    if (files) {
      version.files = *std::move(files);
      version.shape = edits.next.shape;
    } else {
      done = std::unexpected(std::move(files.error()));
    }
  }
  co_await changes.remove_runs();

  add_decodings(version, reader.schema_values(), backlog.to);
  add_findings(version, reader, shapes, now);
  co_return done;
}

}  // namespace

Task<Outcome<State>> refreshed(Workspace& work, State state, const Plan& plan, const History& history,
                               OpenErasures& erasures, int last_shape) {
  Version version = plan.begins_anew ? first_version(plan, state.working) : state.working;
  INVARIANT(version.through == plan.from && plan.to <= std::max(history.complete_through, plan.from),
            "a version through {} would get the messages from {} to {}", version.through, plan.from, plan.to);
  const std::int64_t known_gap_at = version.gap ? version.gap->noticed_at : 0;
  const std::int64_t now = std::max(plan.noticed_at, last_finding_at(version) + 1);

  std::erase_if(version.spans,
                [&history](const DecodedSpan& span) { return span.to <= history.pointer.expired_before; });
  if (plan.checks_decodings) {
    const Outcome<bool> differs = co_await check_decodings(work, version.spans, history.pointer, erasures);
    if (!differs) co_return std::unexpected(differs.error());
    if (*differs)
      version.outdated = Gap{.noticed_at = now, .reason = "the history table has decoded older messages"};
    version.maintained_k = history.pointer.maintained_k;
  }

  const Outcome<Backlog> backlog = co_await find_backlog(work, history.pointer, plan.from, plan.to);
  if (!backlog) co_return std::unexpected(backlog.error());
  if (backlog->omits_files) version.gap = Gap{.noticed_at = now, .reason = "the history table omits files"};

  const ShapeOrigin origin{.source = plan.source ? &*plan.source : nullptr, .history = &history.pointer};
  Outcome<void> done = co_await work.reserve_memory(edit_memory_bytes(work, version, backlog->bytes()));
  if (done) done = co_await apply_backlog(work, version, *backlog, origin, erasures, last_shape + 1, now);
  if (!done) co_return std::unexpected(std::move(done.error()));

  // The plan knows neither where the backlog ends nor what has been found in it.
  const bool has_new_gap = version.gap && version.gap->noticed_at > known_gap_at;
  const bool publishes = plan.publishes && backlog->to == plan.to && last_finding_at(version) < now;
  if (plan.gap && !has_new_gap && plan.gap->noticed_at >= known_gap_at) version.gap = *plan.gap;
  version.through = backlog->to;
  version.shape_basis = basis_of(origin);

  if (state.is_published) state.held = std::move(state.working);
  if (publishes) state.held.reset();
  state.working = std::move(version);
  state.is_published = publishes;
  state.erasures = erasures.findings(state.erasures);
  co_return state;
}

Task<Outcome<State>> erased(Workspace& work, State state, const OpenErasures& erasures) {
  for (Version* version : {&state.working, state.held ? &*state.held : nullptr}) {
    if (version == nullptr || version->files.empty()) continue;
    const auto reserved = co_await work.reserve_memory(edit_memory_bytes(work, *version, 0));
    if (!reserved) co_return std::unexpected(reserved.error());

    // Each version is counted by itself, because both may have the same row.
    OpenErasures seen = erasures;
    const bool lacks_keys = version->shape->kind == RowKind::debezium;
    const auto is_erased = [&](const Change& row) {
      const bool is_covered = seen.covers(row.partition, row.ts);
      if (is_covered) seen.note_removed(row.partition, row.ts);
      if (!is_covered && (row.message_key || lacks_keys)) seen.note_key(row.message_key, row.ts);
      return is_covered;
    };

    SortedChanges none(work);
    const RowEdits edits{.changes = none, .is_removed = is_erased, .next = {.shape = *version->shape}};
    auto files = co_await edit_rows(work, *version, edits);
    if (!files) co_return std::unexpected(std::move(files.error()));
    version->files = *std::move(files);
    state.erasures = seen.findings(state.erasures);
  }
  co_return state;
}

}  // namespace queen::latest
