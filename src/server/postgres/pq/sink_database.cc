// A transaction of a sink takes three round trips: begin and lock; read the progress; write and commit.
#include "postgres/pq/sink_database.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/hash.h"
#include "base/message_content.h"
#include "base/text.h"
#include "base/time_units.h"
#include "postgres/pq/queries.h"
#include "postgres/pq/sink_catalog.h"
#include "postgres/pq/sink_faults.h"
#include "postgres/pq/sink_hazards.h"
#include "postgres/pq/sink_session.h"
#include "postgres/pq/sink_statements.h"
#include "postgres/pq/sink_sweep.h"

namespace queen::postgres {
namespace {

// Bounds what a transaction's statements take beyond the size of its messages.
constexpr std::size_t kSinkStatementBytesMax = 8 << 20;

// WHERE false locks a row that exists, without writing it.
constexpr std::string_view kLockProgress = R"sql(
INSERT INTO {} (sink, partition_uuid, partition_id, partition)
SELECT * FROM unnest($1::text[], $2::uuid[], $3::bigint[], $4::text[])
ON CONFLICT (sink, partition_uuid) DO UPDATE SET partition = excluded.partition WHERE false)sql";

// The subquery looks each row up in the index, whatever the statistics say. The last column changes with
// every change of the columns of the table $3.
constexpr std::string_view kReadProgress = R"sql(
SELECT applied, last_offset, (extract(epoch FROM newest_created_at) * 1000000)::bigint,
       (SELECT sum(xmin::text::bigint) FROM pg_attribute WHERE attrelid = to_regclass($3))
FROM unnest($1::text[], $2::uuid[]) WITH ORDINALITY AS wanted(owner, id, place)
LEFT JOIN LATERAL (SELECT * FROM {} WHERE sink = wanted.owner AND partition_uuid = wanted.id LIMIT 1) AS stored
  ON true
ORDER BY place)sql";

constexpr std::string_view kReadNewestMet = R"sql(
SELECT coalesce((extract(epoch FROM max(newest_created_at)) * 1000000)::bigint, 0) FROM {} WHERE sink = $1)sql";

// The rows exist. Unlike a join, ON CONFLICT is sure to find them by the index.
constexpr std::string_view kStoreProgress = R"sql(
INSERT INTO {} (partition, sink, partition_uuid, applied, last_offset, newest_created_at)
SELECT '', * FROM unnest($1::text[], $2::uuid[], $3::int8multirange[], $4::bigint[], $5::timestamptz[])
ON CONFLICT (sink, partition_uuid) DO UPDATE SET applied = excluded.applied, last_offset = excluded.last_offset,
  newest_created_at = excluded.newest_created_at, updated_at = now())sql";

// A further row without a partition_id records which table's events a `cdc` sink writes. Returns that table.
constexpr std::string_view kClaimSourceTable = R"sql(
INSERT INTO {} AS stored (sink, partition_uuid, partition) VALUES ($1, $2, $3)
ON CONFLICT (sink, partition_uuid) DO UPDATE SET partition = stored.partition RETURNING partition)sql";

// Runs last, because a message's statement or a trigger may have changed the setting.
constexpr std::string_view kCommitDurably =
    "SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";

std::optional<Progress> progress_of_row(const SqlRow& row) {
  auto applied = OffsetSet::parse(sql_text(row[0]));
  const auto last_offset = to_number<std::int64_t>(sql_text(row[1]));
  const auto newest_us = to_number<std::int64_t>(sql_text(row[2]));
  if (!applied || !last_offset || !newest_us) return std::nullopt;
  if (*last_offset < -1 || *last_offset == INT64_MAX || *newest_us < 0 ||
      *newest_us / kMsUs > kMessageTimestampMsMax)
    return std::nullopt;
  return Progress{.applied = *std::move(applied), .last_offset = *last_offset, .newest_us = *newest_us};
}

class PqSinkDatabase final : public SinkDatabase {
 public:
  PqSinkDatabase(std::string_view connector, const SinkSettings& settings, const Connect& connect)
      : connector_(connector), settings_(settings), session_(connector, settings, connect) {
    params_.reserve(settings.params.size());
    for (const std::string& text : settings.params) params_.push_back(parse_param(text).value());
  }

  Task<Done> connect() override { return session_.open(); }
  void close() override { connection_->close(); }

  Task<ConnectorResult<std::vector<ConnectorError>>> check() override {
    auto catalog = co_await read_sink_catalog(*connection_, settings_);
    if (!catalog) co_return catalog.error();
    co_return std::move(catalog->problems);
  }

  Task<Done> prepare(Progressed progressed) override {
    auto catalog = co_await read_sink_catalog(*connection_, settings_);
    if (!catalog) co_return catalog.error();
    if (!catalog->problems.empty()) co_return catalog->problems.front();
    is_utf8_ = catalog->is_utf8;
    table_ = std::move(catalog->table);

    if (catalog->setup.empty()) co_return {};

    // While a dump is being restored, its rows would come on top of those that the sink writes again.
    if (progressed == Progressed::yes)
      co_return ConnectorError{
          Code::progress_table,
          fmt::format(
              "the table {} is gone. If the database is being restored, the sink goes on when that has "
              "ended. Otherwise it can write its whole queue again. Run: {};",
              settings_.progress_table.text(), fmt::join(catalog->restart, "; "))};

    // IF NOT EXISTS alone fails if two sinks create the table at once.
    std::vector<Statement> statements = session_.begin();
    statements.push_back({.sql = "SELECT pg_advisory_xact_lock(hashtext('queen sink progress'))"});
    for (std::string& sql : catalog->setup) statements.push_back({.sql = std::move(sql)});
    statements.push_back({.sql = "COMMIT"});
    co_return co_await run_all(*connection_, session_.with_timeouts(std::move(statements)));
  }

  Task<ConnectorResult<std::vector<TargetHazard>>> hazards(const SinkFeed& feed) override {
    return read_target_hazards(*connection_, settings_, feed);
  }

  std::vector<SinkKeyColumn> key() const override {
    std::vector<SinkKeyColumn> key;
    key.reserve(table_.key.size());
    for (const std::size_t index : table_.key) {
      const TargetColumn& column = table_.columns[index];
      key.push_back({.name = column.name, .equates_spellings = column.equates_spellings});
    }
    return key;
  }

  Task<ConnectorResult<std::vector<Progress>>> begin(
      std::span<const SinkPartition* const> locked, std::span<const SinkPartition* const> unlocked) override {
    ArrayParameter owners, uuids, pids, names;
    for (const SinkPartition* row : locked) {
      owners.add(owner_of(*row));
      uuids.add(row->uuid.str());
      pids.add(row->kind == SinkPartition::Kind::partition ? SqlValue(std::to_string(row->pid)) : SqlValue());
      names.add(storable_name(row->name));
    }

    // The lock on the table keeps its columns as they are read below.
    const SqlValue table = settings_.mode == SinkMode::sql ? SqlValue() : quote_table(settings_.table);
    std::vector<Statement> statements = session_.begin();
    statements.push_back(
        on_progress(kLockProgress, {owners.take(), uuids.take(), pids.take(), names.take()}));
    if (table) statements.push_back({.sql = fmt::format("LOCK TABLE ONLY {} IN ROW EXCLUSIVE MODE", *table)});
    const Done begun = co_await run_all(*connection_, session_.with_timeouts(std::move(statements)));
    if (!begun) co_return begun.error();

    std::vector<const SinkPartition*> wanted(locked.begin(), locked.end());
    wanted.insert(wanted.end(), unlocked.begin(), unlocked.end());
    auto found = co_await read_progress(wanted, locked.size(), table);
    if (!found) co_return found.error();

    if (table && found->table_version != table_version_) {
      auto target = co_await read_target_table(*connection_, settings_);
      if (!target) co_return target.error();
      table_ = *std::move(target);
      table_version_ = found->table_version;
    }
    co_return std::move(found->rows);
  }

  Task<ConnectorResult<std::vector<Progress>>> read(std::span<const SinkPartition* const> rows) override {
    auto found = co_await read_progress(rows, 0, SqlValue());
    if (!found) co_return found.error();
    co_return std::move(found->rows);
  }

  Task<ConnectorResult<std::int64_t>> newest_met_us() override {
    Statement statement = on_progress(kReadNewestMet, {connector_});
    const auto row = co_await query_row(*connection_, std::move(statement), 1);
    if (!row) co_return row.error();
    co_return std::max<std::int64_t>(sql_number<std::int64_t>(row->front()), 0);
  }

  Task<ConnectorResult<std::optional<std::string>>> prepare_key_list() override {
    return sweeps_.prepare_key_list();
  }
  Task<ConnectorResult<bool>> has_all_keys(std::int64_t generation) override {
    return sweeps_.has_all_keys(generation);
  }
  Task<ConnectorResult<SweepStep>> sweep(const Marker& marker, bool is_first) override {
    return sweeps_.sweep(marker, is_first);
  }
  Task<ConnectorResult<bool>> forget_keys(std::int64_t generation) override {
    return sweeps_.forget_keys(generation);
  }

  Task<ConnectorResult<std::optional<Rejection>>> commit(std::span<const SinkMessage> messages,
                                                         std::span<const ProgressRow> progress) override {
    auto writes = settings_.mode == SinkMode::sql ? run_statement_for(messages) : change_table_for(messages);
    if (!writes) co_return co_await roll_back(std::move(writes.error()));

    if (!writes->source_table.empty() && writes->source_table != source_table_) {
      auto foreign = co_await claim_source_table(writes->source_table);
      if (!foreign) co_return foreign;
      if (*foreign) co_return co_await roll_back(**std::move(foreign));
    }

    std::vector<Statement>& statements = writes->statements;
    const std::size_t progress_at = statements.size();
    if (!writes->keys.empty()) statements.push_back(sweeps_.list(std::move(writes->keys)));
    statements.push_back(store_progress(progress));
    const std::size_t progress_end = statements.size();
    statements.push_back({.sql = std::string(kCommitDurably)});
    statements.push_back({.sql = "COMMIT"});
    const auto results = co_await connection_->execute_all(session_.with_timeouts(std::move(statements)));
    if (results.back()) {
      if (!writes->source_table.empty()) source_table_ = writes->source_table;
      co_return std::optional<Rejection>();
    }

    // COMMIT can fail for a message too, because it checks deferred constraints.
    ConnectorError error = results.back().error();
    const bool in_progress =
        progress_at == 0 || (results.size() > progress_at && results.size() <= progress_end);
    if (!in_progress) {
      auto judged = co_await judge_failed_write(session_, {settings_, table_, params_, messages, error});
      if (!judged || *judged) co_return judged;
    }

    if (error.code == Code::database) error.code = in_progress ? Code::progress_table : Code::statement;
    co_return error;
  }

 private:
  struct Writes {
    std::vector<Statement> statements = {};
    std::string source_table = {};  // of all events
    ListedKeys keys = {};
  };
  using WritesOrRejection = std::expected<Writes, Rejection>;

  struct FoundProgress {
    std::vector<Progress> rows;
    SqlValue table_version;
  };

  static std::unexpected<Rejection> too_many() {
    return std::unexpected(Rejection{.reason = "the statements are too large", .blames_message = false});
  }

  static std::unexpected<Rejection> unusable_message(std::string reason) {
    return std::unexpected(Rejection{.reason = std::move(reason), .may_pass_later = false});
  }

  // The name is only for people to read, so it must never make a transaction fail.
  std::string storable_name(std::string_view name) const {
    std::string out = to_valid_utf8(name);
    std::ranges::replace_if(out, [this](char c) { return c == '\0' || (!is_utf8_ && (c & 0x80) != 0); }, '?');
    return out;
  }

  Statement on_progress(std::string_view sql, SqlRow parameters) const {
    return {.sql = fmt::format(fmt::runtime(sql), quote_table(settings_.progress_table)),
            .parameters = std::move(parameters)};
  }

  // An operator may delete the rows of a sink to have its queue written again. That is no loss of commits, so
  // the counters are under a name that no connector can have.
  std::string owner_of(const SinkPartition& row) const {
    return row.kind == SinkPartition::Kind::counter ? connector_ + "/commits" : connector_;
  }

  // The first `existing` rows must be found.
  Task<ConnectorResult<FoundProgress>> read_progress(std::span<const SinkPartition* const> wanted,
                                                     std::size_t existing, SqlValue table) {
    ArrayParameter owners, uuids;
    for (const SinkPartition* row : wanted) {
      owners.add(owner_of(*row));
      uuids.add(row->uuid.str());
    }
    Statement statement = on_progress(kReadProgress, {owners.take(), uuids.take(), std::move(table)});
    statement.has_large_result = true;
    const auto rows = co_await connection_->query(std::move(statement), 4);
    if (!rows) co_return rows.error();

    FoundProgress found;
    for (const SqlRow& row : *rows) {
      auto progress = row[0] || found.rows.size() < existing ? progress_of_row(row) : Progress();
      if (progress) found.rows.push_back(*std::move(progress));
      found.table_version = row[3];
    }
    if (found.rows.size() != rows->size() || found.rows.size() != wanted.size())
      co_return ConnectorError{
          Code::progress_table,
          fmt::format("a row of {} is hidden from the role, or has values that no sink writes",
                      settings_.progress_table.text())};
    co_return found;
  }

  Statement store_progress(std::span<const ProgressRow> rows) const {
    ArrayParameter owners, uuids, applied, last_offsets, newest;
    for (const auto& [partition, progress] : rows) {
      owners.add(owner_of(*partition));
      uuids.add(partition->uuid.str());
      applied.add(progress.applied.text());
      last_offsets.add(std::to_string(progress.last_offset));
      std::string instant;
      append_iso_micros(instant, progress.newest_us);
      newest.add(instant);
    }
    return on_progress(kStoreProgress,
                       {owners.take(), uuids.take(), applied.take(), last_offsets.take(), newest.take()});
  }

  WritesOrRejection run_statement_for(std::span<const SinkMessage> messages) const {
    Writes out;
    std::size_t bytes = 0;
    for (const SinkMessage& message : messages) {
      if (bytes > kSinkStatementBytesMax) return too_many();
      auto parameters = parameters_of(message, params_, table_.money_parameters);
      if (!parameters) return unusable_message(std::move(parameters.error()));

      bytes += settings_.statement.size();
      for (const SqlValue& value : *parameters) bytes += sizeof value + (value ? value->size() : 0);
      out.statements.push_back({.sql = settings_.statement, .parameters = *std::move(parameters)});
    }
    return out;
  }

  WritesOrRejection change_table_for(std::span<const SinkMessage> messages) const {
    Writes out;
    ChangeStatements statements(table_);
    for (const SinkMessage& message : messages) {
      if (statements.sql_bytes() > kSinkStatementBytesMax) return too_many();
      auto change = message.marker_of.empty() ? change_of(message, settings_.mode, table_)
                                              : RowChange{.source_table = std::string(message.marker_of)};
      if (!change) return unusable_message(std::move(change.error()));

      if (out.source_table.empty()) out.source_table = change->source_table;
      if (out.source_table != change->source_table)
        return std::unexpected(Rejection{.reason = "the events are of several tables"});
      if (message.marker_of.empty()) statements.add(*change);
      if (message.listed_as > 0) out.keys.add(table_, *change, message.listed_as);
    }

    out.statements = statements.finish();
    return out;
  }

  // The first event that the sink writes to a target decides which table's events the target takes.
  Task<ConnectorResult<std::optional<Rejection>>> claim_source_table(const std::string& source_table) {
    Uuid id;
    const std::uint64_t hash = xxh3_64(quote_table(settings_.table));
    for (std::size_t i = 0; i < sizeof hash; ++i) id.bytes[i] = static_cast<std::uint8_t>(hash >> (8 * i));

    const std::string name = storable_name(source_table);
    Statement claim = on_progress(kClaimSourceTable, {connector_, id.str(), name});
    const auto rows = co_await connection_->query(std::move(claim), 1);
    if (!rows) co_return rows.error();
    if (rows->size() == 1 && rows->front()[0] == name) co_return std::optional<Rejection>();

    co_return std::optional(
        Rejection{.reason = fmt::format(
                      "the event is of {}, and the sink has written those of another table. Give each table "
                      "its own queue or, if it was renamed: DELETE FROM {} WHERE sink = {} AND "
                      "partition_uuid = {} AND partition_id IS NULL",
                      name, quote_table(settings_.progress_table), quote_literal(connector_),
                      quote_literal(id.str()))});
  }

  Task<ConnectorResult<std::optional<Rejection>>> roll_back(Rejection rejection) {
    const auto ended = co_await connection_->execute({.sql = "ROLLBACK"});
    if (!ended) co_return ended.error();
    co_return std::optional(std::move(rejection));
  }

  const std::string connector_;
  const SinkSettings& settings_;
  SinkSession session_;
  Connection* const connection_ = &session_.connection();
  std::vector<Param> params_;
  bool is_utf8_ = true;

  TargetTable table_;
  SqlValue table_version_;    // at which `table_` was read
  std::string source_table_;  // whose events this session has committed
  SweepQueries sweeps_{connector_, settings_, session_, table_};
};

}  // namespace

std::unique_ptr<SinkDatabase> make_sink_database(std::string_view connector, const SinkSettings& settings,
                                                 const Connect& connect) {
  return std::make_unique<PqSinkDatabase>(connector, settings, connect);
}

}  // namespace queen::postgres
