#include "postgres/source/check_records.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>

#include "base/invariant.h"
#include "machine/apply/apply.h"
#include "machine/model/mirrors.h"
#include "postgres/model/keys.h"
#include "postgres/source/row_types.h"
#include "query/state/state_reads.h"
#include "wire/json.h"

namespace queen::postgres {
namespace {

std::string checks_key(std::string_view connector, std::string_view queue, std::string_view table) {
  return machine::checked_table_key(queue, fmt::format("{}:{}", connector, table));
}

template <class Row>
std::optional<Row> find_checked_row(const Context& context, const std::string& key) {
  const auto row = find_connector_row(context.broker, context.tenant, key);
  auto parsed = wire::from_json<Row>(row ? row->value : "", "a check");
  return parsed ? std::optional(*std::move(parsed)) : std::nullopt;
}

}  // namespace

std::int64_t next_log_time(const Context& context) {
  return machine::safe_time_us(context.broker.queries().state().rows().read()) + 1;
}

machine::CheckedTable after_check(const machine::CheckedTable& stored, machine::CheckedTable found,
                                  const machine::LastCheck& last, std::int64_t now) {
  // The lake may be a few windows behind, and needs the last period that it has reached.
  constexpr std::size_t kPeriodsMax = 8;
  const auto state_of = [](const machine::CheckedTable& table) {
    return std::tie(table.epoch, table.gen, table.copied_from, table.differs_at, table.columns,
                    table.is_being_copied, table.is_in_doubt);
  };
  if (state_of(found) == state_of(stored)) return stored;

  machine::CheckedTable ended = machine::as_of(stored, last);
  if (found.is_in_doubt) {
    ended.is_in_doubt = true;
    return ended;
  }

  if (found.columns == stored.columns) found.periods = std::move(ended.periods);
  if (!found.is_being_copied) found.periods.push_back({.from = now, .copied_from = found.copied_from});
  if (found.periods.size() > kPeriodsMax) found.periods.erase(found.periods.begin());
  found.checked_before = now;
  return found;
}

machine::KvOp forget_checks(std::string_view connector, std::string_view queue, std::string_view table) {
  return connector_op(machine::KvKind::del, checks_key(connector, queue, table));
}

CheckRecords::CheckRecords(Context& context, SourceDatabase& database, std::span<const SessionTable> tables,
                           Committer& committer)
    : context_(context),
      database_(database),
      tables_(tables),
      committer_(committer),
      last_(find_checked_row<machine::LastCheck>(context, machine::last_check_key(context.name))
                .value_or(machine::LastCheck())) {
  for (std::size_t table = 0; table < tables_.size(); ++table)
    known_.push_back({.published = tables_[table].catalog.columns,
                      .stored = find_checked_row<machine::CheckedTable>(context, key_of(table))});
}

std::string CheckRecords::key_of(std::size_t table) const {
  const SourceTable& settings = tables_[table].settings;
  return checks_key(context_.name, settings.queue, settings.table.text());
}

// A source without one is spared a write for each check.
bool CheckRecords::has_lake() const {
  const auto view = context_.broker.queries().state().rows().read();
  return std::ranges::any_of(tables_, [&](const SessionTable& table) {
    return !table.settings.outbox &&
           !machine::sinks_mirroring(view, context_.tenant, table.settings.queue).empty();
  });
}

// Returns the columns of the table's fingerprint, or nullopt if what was last read of them is outdated.
std::optional<std::vector<machine::CheckedColumn>> CheckRecords::columns_of(std::size_t table) const {
  const SessionTable& session = tables_[table];
  const std::vector<Column>& published = known_[table].published;
  const auto is_known = [&published](const Column& column) {
    return std::ranges::contains(published, column);
  };
  if (session.announced != known_[table].announced && !std::ranges::all_of(session.announced, is_known))
    return std::nullopt;

  std::vector<machine::CheckedColumn> columns;
  auto next = published.begin();
  for (const FingerprintColumn& column : session.fingerprint.columns) {
    if (!column.is_in_events() || !session.settings.selects(column.name)) continue;
    next = std::ranges::find(next, published.end(), column.name, &Column::name);
    if (next == published.end() || next->type.oid != column.type || next->type.is_array != column.is_array)
      return std::nullopt;
    columns.push_back({.name = column.name,
                       .type = lake_type_of(next->type, OpenDecimals::yes),
                       .is_array = column.is_array});
  }
  return columns;
}

Task<void> CheckRecords::read_columns() {
  if (!has_lake()) co_return;
  bool is_outdated = false;
  for (std::size_t table = 0; table < tables_.size(); ++table)
    is_outdated = is_outdated || (!tables_[table].settings.outbox && !columns_of(table));

  // The check itself finds whatever makes this fail.
  if (is_outdated) {
    auto read = co_await database_.tables();
    if (!read) co_return;
    for (std::size_t table = 0; table < tables_.size(); ++table)
      known_[table].published = std::move(read->at(table).columns);
  }
  for (std::size_t table = 0; table < tables_.size(); ++table)
    known_[table].announced = tables_[table].announced;
}

Task<Done> CheckRecords::record(const std::vector<bool>& is_clean) {
  INVARIANT(is_clean.size() == tables_.size(), "a table has no verdict");
  if (!has_lake()) co_return {};
  const Pointer& pointer = committer_.pointer();
  const machine::LastCheck check{.epoch = pointer.epoch, .at = next_log_time(context_)};

  std::vector<machine::KvOp> rows;
  for (std::size_t table = 0; table < tables_.size(); ++table) {
    const FollowedTable& followed = pointer.tables[table];
    std::optional<machine::CheckedTable>& stored = known_[table].stored;
    auto columns = is_clean[table] && !followed.outbox ? columns_of(table) : std::nullopt;
    if (!columns && !stored) continue;

    const machine::CheckedTable found{.connector = context_.name,
                                      .table = followed.table,
                                      .epoch = pointer.epoch,
                                      .gen = followed.gen.value_or(0),
                                      .copied_from = followed.copied_from.value_or(0),
                                      .differs_at = followed.differs_at.value_or(0),
                                      .columns = columns.value_or(std::vector<machine::CheckedColumn>()),
                                      .is_in_doubt = !columns,
                                      .is_being_copied = followed.copy.has_value()};
    machine::CheckedTable next =
        after_check(stored.value_or(machine::CheckedTable()), found, last_, check.at);
    if (next == stored) continue;

    rows.push_back(connector_op(machine::KvKind::put, key_of(table), wire::to_json(next)));
    stored = std::move(next);
  }

  // If this fails, the session ends.
  rows.push_back(
      connector_op(machine::KvKind::put, machine::last_check_key(context_.name), wire::to_json(check)));
  last_ = check;
  co_return co_await committer_.replace(pointer, std::move(rows));
}

}  // namespace queen::postgres
