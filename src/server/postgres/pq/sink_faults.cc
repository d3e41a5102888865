#include "postgres/pq/sink_faults.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>

#include "base/invariant.h"
#include "postgres/pq/queries.h"
#include "postgres/pq/sink_statements.h"

namespace queen::postgres {
namespace {

// These have codes and classes of codes. The first are about the server, the session or a sequence's end.
constexpr auto kStatesOfTheServer =
    std::to_array<std::string_view>({"08", "2200H", "25", "28", "3D", "53", "55", "57", "58"});
// A serialization failure, and a deadlock.
constexpr auto kStatesOfConflicts = std::to_array<std::string_view>({"40001", "40P01"});
// A constraint, a view's check option, a value that is too large or too deep, and RAISE.
constexpr auto kStatesOfRefusedRows =
    std::to_array<std::string_view>({"23", "44", "54000", "54001", "P0001"});
// A value that its type refuses, a NULL where none may be, a failed CHECK, and a value that is too large.
constexpr auto kStatesOfBadValues = std::to_array<std::string_view>({"22", "23502", "23514", "54"});

// The printed expression lacks the cast to the column's type.
constexpr std::string_view kTargetDefaultsQuery = R"sql(
SELECT attname, format('(%s)::%s', pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod))
FROM pg_attrdef JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum
WHERE adrelid = to_regclass($1) AND attgenerated = '')sql";

bool has_state_in(const ConnectorError& error, std::span<const std::string_view> states) {
  return std::ranges::any_of(states,
                             [&](std::string_view state) { return error.sqlstate.starts_with(state); });
}

// The experiments for the failure of a single message.
class FaultTrial {
 public:
  FaultTrial(SinkSession& session, const FailedWrite& write) : session_(session), write_(write) {}

  Task<ConnectorResult<bool>> blames_message() {
    if (has_state_in(write_.error, kStatesOfRefusedRows)) co_return true;

    if (write_.error.sqlstate.starts_with("22")) {
      const auto defaults_fail = co_await try_defaults();
      if (!defaults_fail) co_return defaults_fail;
      co_return !*defaults_fail;
    }

    Statement reading = values_statement();
    const auto values_fail = co_await fails_alike(reading);
    if (!values_fail || !*values_fail) co_return values_fail;

    std::ranges::fill(reading.parameters, SqlValue());
    const auto nulls_fail = co_await fails_alike(std::move(reading));
    if (!nulls_fail) co_return nulls_fail;
    co_return !*nulls_fail;
  }

 private:
  RowChange change() const {
    auto made = change_of(write_.messages.front(), write_.settings.mode, write_.table);
    INVARIANT(made.has_value(), "an unusable message has reached the database");
    return *std::move(made);
  }

  // EXPLAIN reads the parameters, and computes what depends on them alone. It runs nothing.
  Statement values_statement() const {
    if (write_.settings.mode != SinkMode::sql) return conversion_statement(change(), write_.table);

    auto parameters = parameters_of(write_.messages.front(), write_.params, write_.table.money_parameters);
    INVARIANT(parameters.has_value(), "an unusable message has reached the database");
    return {.sql = "EXPLAIN " + write_.settings.statement, .parameters = *std::move(parameters)};
  }

  Task<ConnectorResult<bool>> try_defaults() {
    if (write_.settings.mode == SinkMode::sql) co_return false;
    const RowChange row = change();
    if (row.action != RowChange::Action::insert && row.action != RowChange::Action::upsert) co_return false;

    Statement list{.sql = std::string(kTargetDefaultsQuery),
                   .parameters = {quote_table(write_.table.name)},
                   .has_large_result = true};
    const auto defaults = co_await session_.connection().query(std::move(list), 2);
    if (!defaults) co_return defaults.error();

    std::vector<std::string> taken;
    for (const SqlRow& entry : *defaults) {
      const auto column = write_.table.column_for(sql_text(entry[0]));
      if (!column || !row.values.contains(*column)) taken.push_back(sql_text(entry[1]));
    }
    if (taken.empty()) co_return false;

    Statement evaluation{.sql = fmt::format("SELECT {}", fmt::join(taken, ", "))};
    co_return co_await fails_alike(std::move(evaluation));
  }

  Task<ConnectorResult<bool>> fails_alike(Statement statement) {
    std::vector<Statement> statements = session_.begin();
    statements.push_back(std::move(statement));
    const Done done = co_await run_all(session_.connection(), session_.with_timeouts(std::move(statements)));

    // An experiment that was cut short has shown nothing.
    if (!done && has_state_in(done.error(), kStatesOfTheServer)) co_return done.error();
    const auto ended = co_await session_.connection().execute({.sql = "ROLLBACK"});
    if (!ended) co_return ended.error();
    co_return !done && done.error().sqlstate == write_.error.sqlstate;
  }

  SinkSession& session_;
  const FailedWrite& write_;
};

}  // namespace

Task<ConnectorResult<std::optional<Rejection>>> judge_failed_write(SinkSession& session, FailedWrite write) {
  INVARIANT(!write.messages.empty(), "a failure without messages is judged");
  const ConnectorError& error = write.error;
  if (error.sqlstate.empty() || error.code == Code::connection || has_state_in(error, kStatesOfTheServer))
    co_return std::optional<Rejection>();

  const auto ended = co_await session.connection().execute({.sql = "ROLLBACK"});
  if (!ended) co_return ended.error();

  // Several messages are halved until one is alone.
  if (write.messages.size() > 1 || has_state_in(error, kStatesOfConflicts))
    co_return std::optional(Rejection{.reason = error.message, .blames_message = false});

  FaultTrial trial(session, write);
  const auto blamed = co_await trial.blames_message();
  if (!blamed) co_return blamed.error();
  if (!*blamed) co_return std::optional<Rejection>();

  // A statement of the user's may compute its values from other rows.
  const bool may_pass_later =
      write.settings.mode == SinkMode::sql || !has_state_in(error, kStatesOfBadValues);
  co_return std::optional(Rejection{.reason = error.message, .may_pass_later = may_pass_later});
}

}  // namespace queen::postgres
