#include "postgres/source/table_list.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>

#include "postgres/source/check_records.h"
#include "postgres/source/copier.h"
#include "postgres/source/fingerprint_row.h"
#include "postgres/source/layout_row.h"
#include "postgres/source/queues.h"
#include "postgres/source/row_types.h"
#include "postgres/source/type_oids.h"

namespace queen::postgres {
namespace {

// Returns a text that changes if the same key could get another spelling. Widening an integer or a varchar
// does not change it.
std::string key_signature(std::span<const Column> columns, std::span<const std::string> key) {
  std::vector<std::string> parts;
  for (const std::string& name : key) {
    const auto column = std::ranges::find(columns, name, &Column::name);
    if (column == columns.end()) continue;

    const ValueType& type = column->type;
    const bool is_integer =
        type.oid == type_oid::kInt2 || type.oid == type_oid::kInt4 || type.oid == type_oid::kInt8;
    const bool is_text = type.oid == type_oid::kText || type.oid == type_oid::kVarchar;
    if (is_integer || is_text)
      parts.push_back(fmt::format("{} {}", name, is_integer ? "integer" : "text"));
    else
      parts.push_back(fmt::format("{} {}({})", name, type.oid, type.modifier));
  }
  return fmt::to_string(fmt::join(parts, ", "));
}

// A table with another queue counts as another table, which is copied. An outbox does not, because its rows
// have been sent, and its inserts would not count until it is copied.
const FollowedTable* find_followed(const Pointer& pointer, const SourceTable& settings) {
  const std::string name = settings.table.text();
  const auto found = std::ranges::find_if(pointer.tables, [&](const FollowedTable& followed) {
    return followed.table == name && followed.outbox == settings.outbox &&
           (settings.outbox || followed.queue == settings.queue);
  });
  return found == pointer.tables.end() ? nullptr : &*found;
}

// After a failover or a restore, the server may lack transactions that the stream had not reached, but whose
// values had been read. It then also uses their ids again.
Watch watch_on(const Server& server, Watch watch, Lsn position) {
  Lsn shared_wal_end = server.flushed;
  if (watch.timeline != server.timeline) {
    const auto fork = server.forks.find(watch.timeline);
    shared_wal_end = fork != server.forks.end() ? fork->second : 0;
    watch.horizon = 0;
    watch.timeline = server.timeline;
  }

  std::erase_if(watch.read_ahead, [&](const auto& entry) {
    const bool is_lost = entry.second > std::max(shared_wal_end, position);
    if (is_lost) watch.notes[entry.first].is_incomplete = true;
    return is_lost;
  });
  return watch;
}

class TableLister {
 public:
  explicit TableLister(TableListParts parts)
      : parts_(parts), settings_(std::get<SourceSettings>(parts.document.settings)) {
    list_.fingerprints.resize(settings_.tables.size());
    list_.watch = watch_on(parts_.server, parts_.pointer.watch.value_or(Watch()), parts_.pointer.position);
  }

  Task<ConnectorResult<TableList>> run() {
    for (const auto step : {&TableLister::find_fingerprints, &TableLister::publish, &TableLister::keep_tables,
                            &TableLister::add_tables})
      if (auto done = co_await (this->*step)(); !done) co_return done.error();
    co_return std::move(list_);
  }

 private:
  const FollowedTable* followed_before(std::size_t index) const {
    return find_followed(parts_.pointer, settings_.tables[index]);
  }

  std::uint64_t resyncs_of(const SourceTable& table) const {
    const auto found = parts_.document.table_resyncs.find(table.table.text());
    return found == parts_.document.table_resyncs.end() ? 0 : found->second;
  }

  // A table that has been followed without a fingerprint gets the present one, from before the publication is
  // altered. Its events have had every column.
  Task<Done> find_fingerprints() {
    std::vector<std::size_t> lacking;
    for (std::size_t index = 0; index < settings_.tables.size(); ++index) {
      const FollowedTable* followed = followed_before(index);
      if (followed == nullptr || followed->outbox) continue;

      auto stored = find_fingerprint(parts_.context, followed->table);
      if (!stored) co_return stored.error();
      if (*stored)
        list_.fingerprints[index] = **std::move(stored);
      else
        lacking.push_back(index);
    }

    if (auto done = co_await read_fingerprints(lacking); !done) co_return done;
    for (const std::size_t index : lacking) store(index);
    co_return {};
  }

  Task<Done> read_fingerprints(std::span<const std::size_t> indexes) {
    if (indexes.empty()) co_return {};
    auto reading = co_await parts_.database.fingerprints();
    if (!reading) co_return reading.error();
    if (!parts_.pointer.watch && list_.watch.horizon == 0) list_.watch.horizon = reading->snapshot.xmin;

    for (const std::size_t index : indexes) {
      const SourceTable& table = settings_.tables[index];
      std::optional<Fingerprint>& read = reading->tables.at(index);
      if (table.outbox) continue;
      if (!read)
        co_return ConnectorError{Code::table_missing, fmt::format("table {} is gone", table.table.text())};
      list_.fingerprints[index] = *std::move(read);
    }
    co_return {};
  }

  void store(std::size_t index) {
    if (!parts_.is_upgraded || settings_.tables[index].outbox) return;
    machine::KvOp row = store_fingerprint(parts_.context.name, settings_.tables[index].table.text(),
                                          list_.fingerprints[index]);
    std::erase_if(list_.rows, [&](const machine::KvOp& earlier) { return earlier.key == row.key; });
    list_.rows.push_back(std::move(row));
  }

  // Without a marker, only a new epoch would tell consumers that the changes of some time are missing.
  Done check_may_add(const SourceTable& table) const {
    const bool gets_marker = parts_.is_upgraded && settings_.snapshot != SnapshotMode::never;
    if (gets_marker || parts_.pointer.tables.empty() || !has_earlier_events(parts_.context, table)) return {};

    return ConnectorError{
        Code::publication,
        fmt::format("queue {} has earlier events of {}, and lacks its changes since then, among them deleted "
                    "rows; give the table another queue, or resync the connector",
                    table.queue, table.table.text())};
  }

  Done check_changes_of_document() const {
    for (std::size_t index = 0; index < settings_.tables.size(); ++index) {
      const SourceTable& table = settings_.tables[index];
      const bool is_new = followed_before(index) == nullptr;
      if (!is_new && list_.fingerprints[index].selection == selection_of(table)) continue;

      if (!parts_.findings.obstacles.empty()) return first_of(parts_.findings.obstacles);
      if (is_new)
        if (auto done = check_may_add(table); !done) return done;
    }
    return {};
  }

  Task<Done> publish() {
    if (auto done = check_changes_of_document(); !done) co_return done;
    const auto kept = co_await parts_.database.publish(parts_.is_upgraded);
    if (!kept) co_return kept.error();
    if (kept->empty()) co_return {};

    // At once, because the next session could not tell this alteration from one that has lost changes.
    for (FollowedTable& followed : parts_.pointer.tables)
      if (const auto found = kept->find(followed.membership); found != kept->end())
        followed.membership = found->second;
    co_return co_await parts_.row.write(parts_.pointer, list_.rows);
  }

  Task<Done> keep_tables() {
    auto tables = co_await parts_.database.tables();
    if (!tables) co_return tables.error();
    list_.tables = *std::move(tables);
    list_.followed.resize(list_.tables.size());

    for (std::size_t index = 0; index < list_.tables.size(); ++index) {
      const FollowedTable* before = followed_before(index);
      const SourceTable& table = settings_.tables[index];
      const bool is_resynced =
          before != nullptr && before->resyncs.value_or(0) != resyncs_of(table) && !table.outbox;
      const Done same =
          before != nullptr ? check_same_table(*before, list_.tables[index], parts_.is_upgraded) : Done();
      if (!same && !is_resynced) co_return same;

      if (before != nullptr && same)
        keep(index, *before, is_resynced);
      else
        added_.push_back(index);
    }
    co_return {};
  }

  void keep(std::size_t index, FollowedTable followed, bool is_resynced) {
    followed.queue = settings_.tables[index].queue;
    // The database may have been restored before the copy began, which no later transaction would show.
    followed.since = std::min(followed.since, parts_.server.flushed);
    // If the database went back together with the broker, the slot shows no gap. Consumers and targets still
    // have the changes that both have lost.
    if (parts_.pointer.restores.value_or(0) != parts_.document.restores && !followed.outbox && !is_resynced)
      list_.watch.notes[followed.table].is_restored = true;
    if (is_resynced) {
      followed.resyncs = resyncs_of(settings_.tables[index]);
      followed.add_repairs({.reason = "it has been resynced"}, 0, parts_.context.clock().wall_us(),
                           next_log_time(parts_.context));
    }

    list_.fingerprints[index].oid = followed.oid;
    list_.fingerprints[index].membership = followed.membership;
    list_.followed[index] = std::move(followed);
  }

  Task<Done> add_tables() {
    if (added_.empty()) co_return co_await create_topics(parts_.context, settings_);
    if (auto done = co_await read_fingerprints(added_); !done) co_return done;
    const auto since = co_await parts_.database.mark_position();
    if (!since) co_return since.error();

    std::map<std::string_view, std::uint64_t> new_partitions;
    for (const std::size_t index : added_) {
      const SourceTable& table = settings_.tables[index];
      select_columns(list_.fingerprints[index], table);
      store(index);
      list_.watch.notes.erase(table.table.text());
      list_.followed[index] = newly_followed(index, *since);

      if (list_.followed[index].copy && !table.outbox && table.partition_by.kind == PartitionBy::Kind::key)
        new_partitions[table.queue] += list_.tables[index].rows_estimate.value_or(0);
    }

    if (!new_partitions.empty())
      if (auto done = check_partitions_fit(parts_.context, new_partitions); !done) co_return done;
    co_return co_await create_topics(parts_.context, settings_);
  }

  FollowedTable newly_followed(std::size_t index, Lsn since) {
    const SourceTable& settings = settings_.tables[index];
    const Table& table = list_.tables[index];
    const Fingerprint& fingerprint = list_.fingerprints[index];
    FollowedTable followed{.table = settings.table.text(),
                           .queue = settings.queue,
                           .outbox = settings.outbox,
                           .key = key_signature(table.columns, table.key),
                           .oid = settings.outbox ? table.oid : fingerprint.oid,
                           .membership = settings.outbox ? table.membership : fingerprint.membership};
    if (const std::uint64_t resyncs = resyncs_of(settings); resyncs > 0) followed.resyncs = resyncs;

    const FollowedTable* before = followed_before(index);
    const bool is_copied = settings_.snapshot != SnapshotMode::never || before != nullptr;
    if (is_copied) {
      followed.since = since;
      followed.copy = PendingCopy{.mark = settings.outbox ? random_mark(parts_.context.random) : ""};
      if (!settings.outbox && parts_.is_upgraded) followed.copied_from = next_log_time(parts_.context);
    }

    if (before == nullptr) before = find_followed(parts_.former, settings);
    const bool follows_events = before != nullptr || has_earlier_events(parts_.context, settings);
    if (settings.outbox || !follows_events || !parts_.is_upgraded) return followed;

    // Even without a copy, the events need a generation that no earlier marker covers.
    const std::int64_t wall_us = parts_.context.clock().wall_us();
    if (before != nullptr) followed.gen = before->gen;
    if (is_copied)
      followed.add_repairs({.reason = "its queue has earlier events"}, 0, wall_us,
                           next_log_time(parts_.context));
    else
      followed.begin_generation(wall_us);
    return followed;
  }

  const TableListParts parts_;
  const SourceSettings& settings_;
  TableList list_;
  std::vector<std::size_t> added_;  // the tables that are followed anew
};

}  // namespace

Task<ConnectorResult<TableList>> list_tables(TableListParts parts) {
  TableLister lister(parts);
  co_return co_await lister.run();
}

std::vector<machine::KvOp> forget_removed_tables(std::string_view connector, const Pointer& pointer,
                                                 const SourceSettings& settings) {
  std::vector<machine::KvOp> ops;
  for (const FollowedTable& followed : pointer.tables) {
    const auto is_it = [&](const SourceTable& table) { return find_followed(pointer, table) == &followed; };
    if (std::ranges::any_of(settings.tables, is_it)) continue;
    ops.push_back(withdraw_types(connector, followed.queue, followed.table));
    if (!followed.outbox) ops.push_back(forget_checks(connector, followed.queue, followed.table));

    const auto has_name = [&](const SourceTable& table) {
      return !table.outbox && table.table.text() == followed.table;
    };
    if (std::ranges::none_of(settings.tables, has_name))
      ops.push_back(forget_fingerprint(connector, followed.table));
  }
  return ops;
}

// Any other table is repaired, but the rows of an outbox are gone.
Done check_same_table(const FollowedTable& followed, const Table& now, bool is_upgraded) {
  const bool is_same = followed.oid == now.oid && followed.membership == now.membership;
  if (!is_same && (followed.outbox || !is_upgraded))
    return ConnectorError{
        Code::publication,
        fmt::format("table {} has been made again, has been out of the publication, or the publication "
                    "has been altered, so changes may be missing; {}",
                    followed.table,
                    followed.outbox ? "resync the connector" : "it is repaired once all nodes are upgraded")};

  return check_same_key(followed, now.columns, now.key);
}

Done check_same_key(const FollowedTable& followed, std::span<const Column> columns,
                    std::span<const std::string> key) {
  if (followed.outbox || followed.key == key_signature(columns, key)) return {};
  return ConnectorError{
      Code::partition_by,
      fmt::format("the key of table {} has got other columns, names or types, so its rows would change "
                  "their partitions; give the table another queue, or resync it once the "
                  "consumers have caught up",
                  followed.table)};
}

ConnectorError first_of(std::vector<ConnectorError> problems) {
  constexpr std::size_t kShownMax = 5;
  ConnectorError error = problems.front();
  for (std::size_t i = 1; i < std::min(problems.size(), kShownMax); ++i)
    error.message += '\n' + problems[i].message;
  if (problems.size() > kShownMax)
    error.message +=
        fmt::format("\nand {} more, which queenctl connector check lists", problems.size() - kShownMax);
  return error;
}

}  // namespace queen::postgres
