// A connector's document as JSON: what PUT takes, what GET returns, and what the KV row has.
#pragma once

#include <array>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/result.h"
#include "connector/model/document.h"
#include "connector/model/where.h"
#include "machine/model/topic.h"
#include "postgres/model/document.h"
#include "wire/json.h"

namespace queen::postgres {

BOOST_DESCRIBE_ENUM(ChannelBinding, disable, prefer, require)
BOOST_DESCRIBE_ENUM(SnapshotMode, initial, never)
BOOST_DESCRIBE_ENUM(OnTruncate, skip, emit)
BOOST_DESCRIBE_ENUM(SinkMode, append, upsert, cdc, sql)

// The most that PostgreSQL keeps of a name.
inline constexpr std::int64_t kIdentifierBytesMax = 63;

// Not a described enum, because one of its names has a hyphen.
struct SslModeName {
  static constexpr std::string_view kSchema =
      R"("type":"string","enum":["disable","prefer","require","verify-full"])";
  static constexpr std::string_view kExpected = "disable, prefer, require or verify-full";
  static std::optional<SslMode> parse(std::string_view name);
  bool read(const JsonValue& json);
  void write(JsonWriter& out) const;

  SslMode mode = SslMode::prefer;
};

struct ConnectorConnection {
  static constexpr std::array kFields{
      wire::field("url",
                  "postgres://user:password@host:port/database?sslmode=..., in place of host, port, database "
                  "and user. It is not returned.")
          .range(1, 8192),
      wire::field("host", "A name or an address.").range(1, 253),
      wire::field("port", "By default 5432.").range(1, 65'535),
      wire::field("database").range(1, kIdentifierBytesMax),
      wire::field("user").range(1, 255),
      wire::field("password",
                  "It is not returned. If it is left out, the stored one stays; an empty one removes it.")
          .range(0, 4096),
      wire::field("password_set", "Whether a password is stored. Ignored in a request."),
      wire::field("ssl_mode", "By default prefer."),
      wire::field("ssl_root_cert", "The authorities for verify-full, as PEM.").range(0, 65'536),
      wire::field("connect_timeout_ms").range(100, 60'000).in_milliseconds(),
      wire::field("allow_weak_password",
                  "Whether a server that is not verified may ask for the password in clear, or as MD5. By "
                  "default false."),
      wire::field("channel_binding", "Whether the login is tied to the TLS session. By default prefer.")};
  wire::Omitted<std::string> url{}, host{};
  wire::Omitted<std::int32_t> port{};
  wire::Omitted<std::string> database{}, user{}, password{};
  wire::Omitted<bool> password_set{};
  wire::Omitted<SslModeName> ssl_mode{};
  wire::Omitted<std::string> ssl_root_cert{};
  std::int64_t connect_timeout_ms = ConnectionSettings().connect_timeout_ms;
  wire::Omitted<bool> allow_weak_password{};
  wire::Omitted<ChannelBinding> channel_binding{};
};
BOOST_DESCRIBE_STRUCT(ConnectorConnection, (),
                      (url, host, port, database, user, password, password_set, ssl_mode, ssl_root_cert,
                       connect_timeout_ms, allow_weak_password, channel_binding))

struct HashedPartitions {
  static constexpr std::array kFields{wire::field("hash",
                                                  "The number of partitions of the topic. Rows share them, "
                                                  "so the events of one row cannot be erased.")
                                          .required()
                                          .range(1, machine::kTopicPartitionsMax)};
  std::int32_t hash = 0;
};
BOOST_DESCRIBE_STRUCT(HashedPartitions, (), (hash))

// The names of an outbox's columns.
struct ConnectorOutbox {
  static constexpr std::array kFields{
      wire::field("partition", "The column with the partition. By default partition."),
      wire::field("payload", "The column with the payload. By default payload."),
      wire::field("headers", "The column with an object of headers. By default headers, if there is one."),
      wire::field("transaction_id", "The column with that id. By default transaction_id, if there is one."),
      wire::field("header_columns", "Columns that each become a header of their own name."),
      wire::field("queue", "The column that names the queue. If it is NULL or empty, the table's counts."),
      wire::field("queues", "The other queues that this column may name.")
          .range(1, 256)
          .expected("a list of 1 to 256 strings")};
  wire::Omitted<std::string> partition{}, payload{}, headers{}, transaction_id{};
  wire::Omitted<std::vector<std::string>> header_columns{};
  wire::Omitted<std::string> queue{};
  wire::Omitted<std::vector<std::string>> queues{};
};
BOOST_DESCRIBE_STRUCT(ConnectorOutbox, (),
                      (partition, payload, headers, transaction_id, header_columns, queue, queues))

struct ConnectorTable {
  using Layout = std::variant<std::string, std::vector<std::string>, HashedPartitions>;
  static constexpr std::string_view kLayouts = R"("key", "single", a list of columns or {"hash":N})";
  static constexpr std::array kFields{
      wire::field("table", "name or schema.name, as in SQL.").required(),
      wire::field("queue").required().non_empty(),
      wire::field("partition_by", R"("key" (the default), "single", a list of columns or {"hash":N}.)")
          .expected(kLayouts),
      wire::field("outbox", "Makes each inserted row a plain message: true, or the names of its columns.")
          .expected("true, false or an object"),
      wire::field("columns", "The only columns that events have."),
      wire::field("exclude", "Columns that events do not have."),
      wire::field("where", "An SQL condition on columns of the replica identity. Other rows are left out.")
          .range(1, 8192)};
  std::string table, queue;
  wire::Omitted<Layout> partition_by{};
  wire::Omitted<std::variant<bool, ConnectorOutbox>> outbox{};
  wire::Omitted<std::vector<std::string>> columns{}, exclude{};
  wire::Omitted<std::string> where{};
};
BOOST_DESCRIBE_STRUCT(ConnectorTable, (), (table, queue, partition_by, outbox, columns, exclude, where))

struct ConnectorSource {
  static constexpr std::array kFields{
      wire::field("tables").required().range(1, 256).expected("a list of 1 to 256 objects"),
      wire::field("slot", "By default queen_<name>."),
      wire::field("publication", "By default queen_<name>."),
      wire::field("manage_publication", "Whether the source creates, changes and drops the publication."),
      wire::field("snapshot", "Whether the rows that exist at the start are copied."),
      wire::field("snapshot_chunk_rows").range(1, 100'000),
      wire::field("max_bundle_messages", "The most messages in one commit.").range(1, 10'000),
      wire::field("max_bundle_bytes").range(1024, 64 << 20).in_bytes(),
      wire::field("linger_ms", "The least time between two commits that are not full.")
          .range(0, 10'000)
          .in_milliseconds(),
      wire::field("heartbeat_seconds", "How often an idle source advances its slot.")
          .range(1, 3600)
          .in_seconds(),
      wire::field("on_truncate", "emit needs every table to have a single partition."),
      wire::field("repair",
                  "Whether rows that have changed without events are copied again. By default true."),
      wire::field(
          "fill_unchanged",
          "Whether large values that an update leaves out are read from the table. By default true.")};
  std::vector<ConnectorTable> tables;
  wire::Omitted<std::string> slot{}, publication{};
  bool manage_publication = SourceSettings().manage_publication;
  SnapshotMode snapshot = SourceSettings().snapshot;
  std::uint32_t snapshot_chunk_rows = SourceSettings().snapshot_chunk_rows;
  std::uint32_t max_bundle_messages = SourceSettings().max_bundle_messages;
  std::uint64_t max_bundle_bytes = SourceSettings().max_bundle_bytes;
  std::int64_t linger_ms = SourceSettings().linger_ms;
  std::int64_t heartbeat_seconds = SourceSettings().heartbeat_seconds;
  OnTruncate on_truncate = SourceSettings().on_truncate;
  wire::Omitted<bool> repair{}, fill_unchanged{};
};
BOOST_DESCRIBE_STRUCT(ConnectorSource, (),
                      (tables, slot, publication, manage_publication, snapshot, snapshot_chunk_rows,
                       max_bundle_messages, max_bundle_bytes, linger_ms, heartbeat_seconds, on_truncate,
                       repair, fill_unchanged))

struct ConnectorMetadata {
  wire::Omitted<std::string> partition{}, partition_id{}, offset{}, transaction_id{}, created_at{}, payload{};
};
BOOST_DESCRIBE_STRUCT(ConnectorMetadata, (),
                      (partition, partition_id, offset, transaction_id, created_at, payload))

enum class SinkSubscription : std::uint8_t { all, new_ };
BOOST_DESCRIBE_ENUM(SinkSubscription, all, new_)

struct ConnectorSink {
  static constexpr std::array kFields{
      wire::field("queue").required().non_empty(),
      wire::field("table", "name or schema.name, as in SQL. Not in the mode sql."),
      wire::field("mode").required(),
      wire::field("consumer_group", "By default pg-<name>.").non_empty(),
      wire::field("subscription_mode", "Where a new consumer group starts."),
      wire::field("where",
                  "Writes only the messages that match: a text or a list of conditions. Not in cdc."),
      wire::field("key", "For upsert and cdc: the columns that find a row. By default the primary key."),
      wire::field("statement", "For the mode sql: what is run for each message.").range(1, 65'536),
      wire::field("params", "For the mode sql: the parts of a message that are bound to $1, $2 and so on.")
          .range(0, 100)
          .expected("a list of at most 100 strings"),
      wire::field("batch", "The most messages in one transaction.").range(1, 10'000),
      wire::field("workers", "Each has a connection.").range(1, 16),
      wire::field("lease_seconds").range(1, 3600).in_seconds(),
      wire::field("max_attempts", "For a message that the database rejects.").range(1, 100),
      wire::field("progress_table", "By default queen.sink_progress."),
      wire::field("metadata", "The columns that get the properties of a message. Not in the mode sql."),
      wire::field(
          "sweep",
          "For cdc: whether the rows that a repair no longer finds in the source are deleted. If it is "
          "left out, the stored value stays; for a new sink it is true.")};
  std::string queue;
  wire::Omitted<std::string> table{};
  SinkMode mode = SinkMode::append;
  wire::Omitted<std::string> consumer_group{};
  SinkSubscription subscription_mode = SinkSubscription::all;
  wire::Omitted<std::vector<std::string>> key{};
  wire::Omitted<std::string> statement{};
  wire::Omitted<std::vector<std::string>> params{};
  std::uint32_t batch = SinkSettings().batch;
  std::uint32_t workers = SinkSettings().workers;
  std::int32_t lease_seconds = SinkSettings().lease_seconds;
  std::uint32_t max_attempts = SinkSettings().max_attempts;
  wire::Omitted<std::string> progress_table{};
  bool create_progress_table = SinkSettings().create_progress_table;
  wire::Omitted<ConnectorMetadata> metadata{};
  wire::Omitted<bool> sweep{};
  wire::Omitted<connector::Where> where{};
};
BOOST_DESCRIBE_STRUCT(ConnectorSink, (),
                      (queue, table, mode, consumer_group, subscription_mode, key, statement, params, batch,
                       workers, lease_seconds, max_attempts, progress_table, create_progress_table, metadata,
                       sweep, where))

enum class ConnectorKind : std::uint8_t { source, sink };
BOOST_DESCRIBE_ENUM(ConnectorKind, source, sink)
enum class ConnectorEngine : std::uint8_t { postgres };
BOOST_DESCRIBE_ENUM(ConnectorEngine, postgres)

struct ConnectorDocument {
  static constexpr std::array kFields{wire::field("kind", "It cannot be changed.").required(),
                                      wire::field("connection").required(),
                                      wire::field("source", "Required if the kind is source."),
                                      wire::field("sink", "Required if the kind is sink.")};
  ConnectorKind kind = ConnectorKind::source;
  bool enabled = true;
  ConnectorEngine engine = ConnectorEngine::postgres;
  ConnectorConnection connection{};
  wire::Omitted<ConnectorSource> source{};
  wire::Omitted<ConnectorSink> sink{};
};
BOOST_DESCRIBE_STRUCT(ConnectorDocument, (), (kind, enabled, engine, connection, source, sink))

// A request may have what a response adds to the document.
struct ConnectorRequest : ConnectorDocument {
  static constexpr std::array kFields{
      wire::field("name", "Ignored."),     wire::field("updated_at", "Ignored."),
      wire::field("deleting", "Ignored."), wire::field("status", "Ignored."),
      wire::field("state", "Ignored."),    wire::field("password_changed", "Ignored.")};
  wire::Omitted<JsonValue> name{}, updated_at{}, deleting{}, status{}, state{}, password_changed{};
};
BOOST_DESCRIBE_STRUCT(ConnectorRequest, (ConnectorDocument),
                      (name, updated_at, deleting, status, state, password_changed))

struct ParsedDocument {
  Document document;
  bool keeps_password = false;  // the request has none, not even an empty one
  bool keeps_sweep = false;     // it is for a `cdc` sink, and lacks `sweep`, which `document` has as false
};
// Reads the object in a request for the connector `name`. Errors: invalid_connector, with the path of the
// field, and without any part of `url` or `password`.
RequestResult<ParsedDocument> parse_document(std::string_view name, const JsonValue& body);
// Makes the checks that the described structs cannot, and fills in the defaults. Errors: invalid_connector.
RequestResult<ParsedDocument> document_from_json(std::string_view name, const ConnectorDocument& json);

// The last release refuses a request with a field that it does not know, and ignores one in a stored row. So
// the stored form has such a field only if it differs from what its absence means.
enum class DocumentForm : bool { stored, complete };
// Returns the form that has the defaults and no password. document_from_json() makes an equal document of it.
ConnectorDocument document_to_json(const Document& document, DocumentForm form = DocumentForm::stored);
// Returns the path of a setting that a node of the last release would ignore, if the document has one.
std::optional<std::string_view> find_new_setting(const Document& document);

inline constexpr std::string_view kEngineName = "postgres";

// Returns the form that the module `connector` works with. The password is its secret.
connector::ParsedDocument to_connector(std::string_view name, ParsedDocument parsed);
// The inverse, without the password and the resyncs.
inline const Document& settings_of(const connector::Document& document) {
  return std::any_cast<const Document&>(document.settings);
}

// Reads `name` or `schema.name` as SQL does: a part in double quotes is taken as it is, and another in lower
// case. The default schema is `public`.
std::optional<TableName> parse_table_name(std::string_view text);
// The inverse, with quotes only where they are needed.
std::string table_name_text(const TableName& table);

}  // namespace queen::postgres
