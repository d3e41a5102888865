// What an operator says about a connector. docs/reference/connectors.md describes each field.
//
// These structs are valid and complete: defaults that depend on the connector's name are filled in.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace queen::postgres {

enum class SslMode : std::uint8_t { disable, prefer, require, verify_full };
// Whether the login must prove that both ends have the same TLS session, as libpq's option of that name.
enum class ChannelBinding : std::uint8_t { disable, prefer, require };

struct ConnectionSettings {
  std::string host;
  std::uint16_t port = 5432;
  std::string database, user;
  std::string password;  // in clear; empty for none
  SslMode ssl_mode = SslMode::prefer;
  std::string ssl_root_cert;  // PEM; empty for the authorities of the system
  std::int64_t connect_timeout_ms = 10'000;
  bool allows_weak_password = false;  // a server that is not verified may ask for it in clear, or as MD5
  ChannelBinding channel_binding = ChannelBinding::prefer;
};

// The two parts are as the catalog has them: without quotes, and already folded to lower case if need be.
struct TableName {
  std::string schema, name;

  std::string text() const { return schema + '.' + name; }
  bool operator==(const TableName&) const = default;
};

// Which partition gets the events of a row.
struct PartitionBy {
  enum class Kind : std::uint8_t { key, columns, single, hash };
  Kind kind = Kind::key;
  std::vector<std::string> columns = {};  // for Kind::columns
  std::int32_t partitions = 0;            // for Kind::hash
};

// The columns of an outbox that make up a message. The table may lack `headers` and `transaction_id` if they
// have their default names.
struct OutboxColumns {
  std::string partition = "partition", payload = "payload", headers = "headers";
  std::string transaction_id = "transaction_id";
  std::vector<std::string> header_columns = {};  // each becomes a header of its own name
  // If set, this column names the queue: one of `queues`, or that of the table if it is NULL or empty.
  std::string queue = {};
  std::vector<std::string> queues = {};

  bool operator==(const OutboxColumns&) const = default;
};

struct SourceTable {
  TableName table;
  std::string queue;
  PartitionBy partition_by = {};
  bool outbox = false;  // each inserted row is a message; `partition_by` is then unused
  OutboxColumns outbox_columns = {};

  // Not for an outbox. At most one of the two lists is set.
  std::vector<std::string> columns = {};  // the only ones that events have
  std::vector<std::string> exclude = {};
  std::string where = {};  // an SQL condition on the rows; empty for all

  bool leaves_out_columns() const { return !columns.empty() || !exclude.empty(); }
  bool selects(std::string_view column) const;
};

enum class SnapshotMode : std::uint8_t { initial, never };
enum class OnTruncate : std::uint8_t { skip, emit };

struct SourceSettings {
  std::vector<SourceTable> tables;  // each table at most once
  std::string slot, publication;    // both match [a-z0-9_]{1,63}
  bool manage_publication = true;
  SnapshotMode snapshot = SnapshotMode::initial;
  std::uint32_t snapshot_chunk_rows = 5'000;
  std::uint32_t max_bundle_messages = 1'000;
  std::uint64_t max_bundle_bytes = 4 << 20;
  std::int64_t linger_ms = 20;
  std::int64_t heartbeat_seconds = 10;
  OnTruncate on_truncate = OnTruncate::skip;
  bool repair = true;          // rows that have changed without events are copied again
  bool fill_unchanged = true;  // large values that an update leaves out are read from the table
};

enum class SinkMode : std::uint8_t { append, upsert, cdc, sql };

// The columns that get the properties of a message. Empty = not written.
struct MetadataColumns {
  std::string partition, partition_id, offset, transaction_id, created_at, payload;
};

// The most that a document may ask for in `batch` and `workers`. Each worker has a connection.
inline constexpr std::uint32_t kSinkBatchMax = 10'000;
inline constexpr std::uint32_t kSinkWorkersMax = 16;

struct SinkSettings {
  std::string queue;
  TableName table;  // empty in the mode `sql`
  SinkMode mode = SinkMode::append;
  std::string consumer_group;
  bool starts_at_oldest = true;  // subscriptionMode `all`; otherwise `new`
  std::vector<std::string> key;  // empty = the primary key
  std::string statement;
  std::vector<std::string> params;
  std::uint32_t batch = 500;
  std::uint32_t workers = 1;
  std::int32_t lease_seconds = 60;
  std::uint32_t max_attempts = 3;
  TableName progress_table{.schema = "queen", .name = "sink_progress"};
  bool create_progress_table = true;
  MetadataColumns metadata = {};
  bool sweep = true;        // in `cdc`: a marker deletes the rows that the source no longer has
  std::string filter = {};  // `where`, as query::Filter::json() returns it
};

struct Document {
  bool enabled = true;
  ConnectionSettings connection;
  std::variant<SourceSettings, SinkSettings> settings;
  std::uint64_t resyncs = 0;                                // how often a resync has been requested
  std::map<std::string, std::uint64_t> table_resyncs = {};  // the same for one table, by TableName::text()
  std::uint64_t restores = 0;  // how often the connector has been started on restored data
};

// Returns the queues that a connector writes to or reads, sorted and each once. For a source with an outbox
// they include rejected_queue().
std::vector<std::string> queues_of(std::string_view name, const Document& document);
inline std::string rejected_queue(std::string_view connector) {
  return "pg-" + std::string(connector) + ".rejected";
}

}  // namespace queen::postgres
