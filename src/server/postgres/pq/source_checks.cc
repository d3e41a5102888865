#include "postgres/pq/source_checks.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "base/text.h"
#include "postgres/pq/queries.h"
#include "postgres/source/database.h"

namespace queen::postgres {
namespace {

// Amazon RDS has the role rds_replication in place of the attribute REPLICATION.
constexpr const char* kServerSql = R"(
  SELECT quote_ident(current_user), quote_ident(current_database()), has_database_privilege(current_database(), 'CREATE'),
         rolreplication OR rolsuper OR coalesce(pg_has_role(to_regrole('rds_replication'), 'USAGE'), false),
         pg_is_in_recovery(), current_setting('wal_level'), current_setting('max_wal_senders'),
         current_setting('max_replication_slots'), (SELECT count(*) FROM pg_replication_slots WHERE slot_name <> $1)
  FROM pg_roles WHERE rolname = current_user)";

constexpr const char* kIsSynchronousSql = R"sql(
  SELECT regexp_split_to_array(lower(current_setting('synchronous_standby_names')), '[\s,()"]+') && ARRAY['*', $1])sql";

ConnectorError fixable(Code code, std::string_view problem, std::string_view sql) {
  return {code, fmt::format("{}. Run: {};", problem, sql)};
}

bool has_column(const Table& table, std::string_view name) {
  return std::ranges::find(table.columns, name, &Column::name) != table.columns.end();
}

std::optional<ConnectorError> key_problem(const SourceTable& settings, const CatalogTable& table,
                                          int server_version) {
  const std::string name = settings.table.text(), quoted = quote_table(settings.table);
  const std::string use_primary_key = fmt::format("ALTER TABLE {} REPLICA IDENTITY DEFAULT", quoted);

  if (table.replica_identity == 'n' || (table.replica_identity == 'i' && table.key.empty()))
    return fixable(
        Code::replica_identity,
        fmt::format("table {} has no replica identity, so publishing it would make its updates fail", name),
        use_primary_key);
  if (table.key.empty())
    return fixable(
        Code::no_key,
        fmt::format(
            "table {} has no primary key, by which its rows could be told apart; add one, for example "
            "as a new column",
            name),
        fmt::format("ALTER TABLE {} ADD COLUMN queen_id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY",
                    quoted));
  if (table.has_unusable_key)
    return ConnectorError{
        Code::replica_identity,
        fmt::format("the key of table {} is deferrable or has a generated column; make a unique index "
                    "without either, and name it in ALTER TABLE {} REPLICA IDENTITY USING INDEX",
                    name, quoted)};

  constexpr int kVersion18 = 180'000;
  if (table.replica_identity == 'f' && table.has_generated_column && server_version >= kVersion18)
    return fixable(
        Code::replica_identity,
        fmt::format(
            "table {} has REPLICA IDENTITY FULL and a generated column, so publishing it would make its "
            "updates fail",
            name),
        use_primary_key);
  return std::nullopt;
}

void check_outbox_columns(const SourceTable& settings, const CatalogTable& table, Problems& problems) {
  for (const auto& [column, type] :
       {std::pair(kOutboxColumns[0], "text"), std::pair(kOutboxColumns[1], "jsonb")})
    if (!has_column(table.table, column))
      problems.push_back(
          fixable(Code::outbox, fmt::format("the outbox {} has no column {}", settings.table.text(), column),
                  fmt::format("ALTER TABLE {} ADD COLUMN {} {}", quote_table(settings.table), column, type)));
}

void check_partition_columns(const SourceTable& settings, const CatalogTable& table, Problems& problems) {
  const std::string name = settings.table.text();
  for (const std::string& column : settings.partition_by.columns) {
    const bool is_identity = table.replica_identity == 'f' || std::ranges::count(table.table.key, column) > 0;
    if (!has_column(table.table, column))
      problems.push_back(
          {Code::partition_by,
           fmt::format("partitionBy names {}, and table {} has no such column", column, name)});
    else if (!is_identity)
      problems.push_back(
          fixable(Code::partition_by,
                  fmt::format("partitionBy names {}, which a delete from {} would not report", column, name),
                  fmt::format("ALTER TABLE {} REPLICA IDENTITY FULL", quote_table(settings.table))));
  }
}

}  // namespace

Task<ConnectorResult<SessionNames>> check_server(Connection& connection, const SourceSettings& settings,
                                                 Problems& problems) {
  Statement statement{.sql = kServerSql, .parameters = {settings.slot}};
  const auto result = co_await query_row(connection, std::move(statement), 9);
  if (!result) co_return result.error();

  const SqlRow& row = *result;
  SessionNames names{.role = sql_text(row[0]), .database = sql_text(row[1]), .may_create = sql_flag(row[2])};
  const bool may_replicate = sql_flag(row[3]), is_standby = sql_flag(row[4]);
  const std::string wal_level = sql_text(row[5]);
  const auto senders_max = sql_number<std::uint64_t>(row[6]), slots_max = sql_number<std::uint64_t>(row[7]);
  const auto other_slots = sql_number<std::uint64_t>(row[8]);

  if (is_standby) problems.push_back({Code::setting, "the server is a standby; connect to the primary"});
  if (wal_level != "logical")
    problems.push_back(fixable(Code::wal_level,
                               fmt::format("wal_level is {:.20}; set it, and restart the server", wal_level),
                               "ALTER SYSTEM SET wal_level = logical"));
  if (senders_max == 0)
    problems.push_back(fixable(Code::setting, "max_wal_senders is 0; raise it, and restart the server",
                               "ALTER SYSTEM SET max_wal_senders = 10"));
  if (other_slots >= slots_max)
    problems.push_back(fixable(
        Code::setting,
        fmt::format("all {} replication slots are taken; drop one, or raise the limit and restart the server",
                    slots_max),
        fmt::format("ALTER SYSTEM SET max_replication_slots = {}", slots_max + 10)));
  if (!may_replicate)
    problems.push_back(fixable(Code::privilege,
                               fmt::format("the role {} may not use replication", names.role),
                               fmt::format("ALTER ROLE {} REPLICATION", names.role)));
  co_return names;
}

Task<Done> check_not_synchronous(Connection& connection, std::string_view application_name) {
  Statement statement{.sql = kIsSynchronousSql, .parameters = {std::string(application_name)}};
  const auto row = co_await query_row(connection, std::move(statement), 1);
  if (!row) co_return row.error();
  if (!sql_flag(row->front())) co_return {};

  co_return ConnectorError{
      Code::synchronous_standby,
      fmt::format("synchronous_standby_names has * or {}, so commits would wait for the connector, "
                  "which waits for them; list the standbys by name with ALTER SYSTEM SET "
                  "synchronous_standby_names, and then run SELECT pg_reload_conf()",
                  application_name)};
}

void check_identity(const SourceTable& settings, const CatalogTable& table, std::string_view unfit_partition,
                    int server_version, Problems& problems) {
  const std::string name = settings.table.text();
  if (table.kind != 'r' && !table.is_partitioned())
    return problems.push_back(
        {Code::table_missing, fmt::format("{} is not a table, so it cannot be published", name)});
  if (!table.is_logged)
    problems.push_back(fixable(Code::publication, fmt::format("table {} is not logged", name),
                               fmt::format("ALTER TABLE {} SET LOGGED", quote_table(settings.table))));

  if (auto problem = key_problem(settings, table, server_version))
    problems.push_back(*std::move(problem));
  else if (!unfit_partition.empty())
    problems.push_back(
        fixable(Code::replica_identity,
                fmt::format("the partition {} must be a logged table with the replica identity of {}",
                            unfit_partition, name),
                fmt::format("ALTER TABLE {} SET LOGGED, REPLICA IDENTITY FULL", unfit_partition)));

  if (settings.outbox)
    check_outbox_columns(settings, table, problems);
  else
    check_partition_columns(settings, table, problems);
}

void check_privileges(const SourceSettings& source, const SourceTable& settings, const CatalogTable& table,
                      const SessionNames& names, Problems& problems) {
  const std::string name = settings.table.text(), quoted = quote_table(settings.table);
  const auto lacks = [&](std::string_view what, const std::string& sql) {
    problems.push_back(
        fixable(Code::privilege, fmt::format("the role {} may not {} {}", names.role, what, name), sql));
  };

  if (!table.may_use_schema)
    lacks("use the schema of",
          fmt::format("GRANT USAGE ON SCHEMA {} TO {}", quote_identifier(settings.table.schema), names.role));
  if (!table.may_select) lacks("read", fmt::format("GRANT SELECT ON {} TO {}", quoted, names.role));
  if (table.is_filtered)
    lacks("bypass the row-level security of", fmt::format("ALTER ROLE {} BYPASSRLS", names.role));
  if (settings.outbox && source.snapshot == SnapshotMode::initial && !table.may_lock)
    lacks("lock the outbox", fmt::format("GRANT MAINTAIN ON {} TO {}", quoted, names.role));
}

void check_published(const SourceSettings& source, const SourceTable& settings, const CatalogTable& table,
                     const Publication& publication, Problems& problems) {
  const std::string name = settings.table.text(), quoted = quote_table(settings.table);
  const std::string alter = "ALTER PUBLICATION " + quote_identifier(source.publication);
  const auto add = [&](std::string_view problem, const std::string& sql) {
    problems.push_back(fixable(
        Code::publication, fmt::format("the publication {} {} {}", source.publication, problem, name), sql));
  };

  const auto member = publication.members.find(table.table.oid);
  if (table.is_partitioned() && !publication.publishes_via_root)
    add("would name the partitions in place of", alter + " SET (publish_via_partition_root = true)");
  else if (member == publication.members.end())
    add("does not have the table", fmt::format("{} ADD TABLE ONLY {}", alter, quoted));
  else if (!member->second.is_whole)
    add("has a row filter or a list of columns for",
        fmt::format("{0} DROP TABLE ONLY {1}; {0} ADD TABLE ONLY {1}", alter, quoted));

  if (settings.outbox ? !publication.publishes_inserts : !publication.publishes_all_changes)
    add("leaves out some kinds of changes of", alter + " SET (publish = 'insert, update, delete, truncate')");
  if (publication.publishes_generated_columns)
    add("would have the generated columns of", alter + " SET (publish_generated_columns = none)");
}

ConnectorError missing_table(const TableName& table) {
  return {Code::table_missing,
          fmt::format("the database has no table {}; create it, or correct source.tables", table.text())};
}

std::string create_publication_sql(const SourceSettings& source) {
  std::vector<std::string> tables;
  tables.reserve(source.tables.size());
  for (const SourceTable& table : source.tables) tables.push_back("ONLY " + quote_table(table.table));
  return fmt::format("CREATE PUBLICATION {} FOR TABLE {} WITH (publish_via_partition_root = true)",
                     quote_identifier(source.publication), fmt::join(tables, ", "));
}

ConnectorError missing_publication(const SourceSettings& source, Code code, std::string_view reason) {
  return fixable(code, fmt::format("there is no publication {}, and {}", source.publication, reason),
                 create_publication_sql(source));
}

}  // namespace queen::postgres
