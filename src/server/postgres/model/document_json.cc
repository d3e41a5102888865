#include "postgres/model/document_json.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/describe/enum_to_string.hpp>
#include <map>
#include <set>

#include "base/quoting.h"
#include "base/text.h"
#include "connector/model/strict_json.h"
#include "postgres/model/connection_url.h"
#include "postgres/model/params.h"
#include "request/names.h"

namespace queen::postgres {
namespace {

static_assert(wire::shapes::find_rule(ConnectorSink::kFields, "batch")->max == kSinkBatchMax);
static_assert(wire::shapes::find_rule(ConnectorSink::kFields, "workers")->max == kSinkWorkersMax);

constexpr std::size_t kKeyColumnsMax = 32;  // as in an index of PostgreSQL
constexpr std::size_t kTableColumnsMax = 1600;

// Indexed by SslMode.
constexpr std::array<std::string_view, 4> kSslModeNames{"disable", "prefer", "require", "verify-full"};

using connector::DocumentFault;
using connector::invalid_document;
using connector::kDocumentBytesMax;
using connector::read_strictly;

// Names.

bool fits_identifier(std::string_view name) {
  return !name.empty() && std::ssize(name) <= kIdentifierBytesMax;
}

bool is_lower_or_digit(char c) {
  return (c >= 'a' && c <= 'z') || is_digit(c);
}

// Returns whether SQL reads `name` as it is without quotes. Key words do not matter here.
bool is_plain_identifier(std::string_view name) {
  const auto is_plain = [](char c) {
    return is_lower_or_digit(c) || c == '_' || c == '$' || static_cast<unsigned char>(c) >= 0x80;
  };
  return !name.empty() && !is_digit(name[0]) && name[0] != '$' && std::ranges::all_of(name, is_plain);
}

// Removes one identifier from the start of `text`.
std::optional<std::string> take_identifier(std::string_view& text) {
  if (!text.starts_with('"')) {
    std::string name = lower_ascii(text.substr(0, text.find('.')));
    text.remove_prefix(name.size());
    return is_plain_identifier(name) ? std::optional(std::move(name)) : std::nullopt;
  }

  // Two quotes in a row stand for one, so the name is a sequence of quoted pieces.
  std::string name;
  while (true) {
    const std::size_t end = text.find('"', 1);
    if (end == std::string_view::npos) return std::nullopt;
    name += text.substr(1, end - 1);
    text.remove_prefix(end + 1);
    if (!text.starts_with('"')) return name;
    name += '"';
  }
}

std::string identifier_text(const std::string& name) {
  return is_plain_identifier(name) ? name : quote_identifier(name);
}

RequestResult<TableName> table_from_json(std::string_view text, std::string_view path) {
  if (auto table = parse_table_name(text)) return *std::move(table);
  return invalid_document(
      "{} must be name or schema.name, each of 1 to {} bytes; put a part in double quotes if it has capitals "
      "or other characters than letters, digits and _",
      path, kIdentifierBytesMax);
}

DocumentFault check_column_list(const std::vector<std::string>& columns, std::string_view path,
                                std::size_t columns_max = kKeyColumnsMax) {
  if (columns.empty() || columns.size() > columns_max)
    return invalid_document("{} must have 1 to {} columns", path, columns_max);
  if (!std::ranges::all_of(columns, fits_identifier))
    return invalid_document("each column of {} must have 1 to {} bytes", path, kIdentifierBytesMax);
  if (std::set(columns.begin(), columns.end()).size() != columns.size())
    return invalid_document("{} has a column twice", path);
  return std::nullopt;
}

// The connection.

RequestResult<ConnectionSettings> connection_from_json(const ConnectorConnection& json) {
  for (const auto& [name, value] :
       {std::pair{"host", &json.host}, {"database", &json.database}, {"user", &json.user}})
    if (!value->has_value()) return invalid_document("connection.{} is required, unless url is set", name);

  ConnectionSettings out{.host = *json.host,
                         .port = static_cast<std::uint16_t>(json.port.value_or(ConnectionSettings().port)),
                         .database = *json.database,
                         .user = *json.user,
                         .password = json.password.value_or(""),
                         .ssl_mode = json.ssl_mode.value_or(SslModeName()).mode,
                         .ssl_root_cert = json.ssl_root_cert.value_or(""),
                         .connect_timeout_ms = json.connect_timeout_ms,
                         .allows_weak_password = json.allow_weak_password.value_or(false),
                         .channel_binding = json.channel_binding.value_or(ChannelBinding::prefer)};
  if (out.channel_binding == ChannelBinding::require && out.ssl_mode == SslMode::disable)
    return invalid_document("connection.channelBinding can be require only with TLS; change sslMode");
  if (out.ssl_root_cert.empty()) return out;

  if (out.ssl_mode != SslMode::verify_full)
    return invalid_document("connection.sslRootCert is used only if sslMode is verify-full");
  // GET returns this text, so it must have no secret.
  if (out.ssl_root_cert.find("-----BEGIN CERTIFICATE-----") == std::string::npos ||
      out.ssl_root_cert.find("PRIVATE KEY-----") != std::string::npos)
    return invalid_document("connection.sslRootCert must be the PEM text of certificates, without a key");
  return out;
}

// For a field that the last release does not know; see DocumentForm.
template <class T>
wire::Omitted<T> new_field(T value, T if_absent, DocumentForm form) {
  if (form == DocumentForm::stored && value == if_absent) return {};
  return value;
}

ConnectorConnection connection_to_json(const ConnectionSettings& connection, DocumentForm form) {
  ConnectorConnection out{
      .host = connection.host,
      .port = connection.port,
      .database = connection.database,
      .user = connection.user,
      .ssl_mode = SslModeName{connection.ssl_mode},
      .connect_timeout_ms = connection.connect_timeout_ms,
      .allow_weak_password = new_field(connection.allows_weak_password, false, form),
      .channel_binding = new_field(connection.channel_binding, ChannelBinding::prefer, form)};
  if (!connection.ssl_root_cert.empty()) out.ssl_root_cert = connection.ssl_root_cert;
  return out;
}

// No part has a NUL, so equal texts have equal parts. Stored passwords depend on this text, so a later
// setting adds to it only if it is in use.
std::string password_scope(const ConnectionSettings& connection) {
  std::string scope = fmt::format("{1}{0}{2}{0}{3}{0}{4}", '\0', connection.host, connection.port,
                                  static_cast<int>(connection.ssl_mode), connection.ssl_root_cert);
  if (connection.allows_weak_password) scope.append(1, '\0').append("weak");
  if (connection.channel_binding == ChannelBinding::require) scope.append(1, '\0').append("bound");
  return scope;
}

// Sources.

RequestResult<PartitionBy> layout_from_json(const ConnectorTable::Layout& json, const std::string& path) {
  using enum PartitionBy::Kind;
  if (const auto* hashed = std::get_if<HashedPartitions>(&json))
    return PartitionBy{.kind = hash, .partitions = hashed->hash};

  if (const auto* names = std::get_if<std::vector<std::string>>(&json)) {
    if (auto fault = check_column_list(*names, path)) return *std::move(fault);
    return PartitionBy{.kind = columns, .columns = *names};
  }

  const auto& word = std::get<std::string>(json);
  if (word != "key" && word != "single")
    return invalid_document("{} must be {}", path, ConnectorTable::kLayouts);
  return PartitionBy{.kind = word == "key" ? key : single};
}

ConnectorTable::Layout layout_to_json(const PartitionBy& layout) {
  using enum PartitionBy::Kind;
  if (layout.kind == hash) return HashedPartitions{layout.partitions};
  if (layout.kind == columns) return layout.columns;
  return std::string(layout.kind == key ? "key" : "single");
}

DocumentFault check_source_queue(std::string_view queue, const std::string& path) {
  // A partition is named after a key of up to this length. The ids of all tenants have one length.
  constexpr std::size_t kPartitionBytes = 128;
  constexpr std::size_t kQueueBytesMax = request::kNameBudgetBytes - kDefaultTenant.size() - kPartitionBytes;

  if (queue.empty()) return invalid_document("{} must not be empty", path);
  if (queue.size() > kQueueBytesMax)
    return invalid_document("{} must have at most {} bytes", path, kQueueBytesMax);
  return std::nullopt;
}

struct OutboxField {
  std::string_view name;
  wire::Omitted<std::string> ConnectorOutbox::* json;
  std::string OutboxColumns::* column;
};
constexpr std::array<OutboxField, 5> kOutboxFields{{
    {"partition", &ConnectorOutbox::partition, &OutboxColumns::partition},
    {"payload", &ConnectorOutbox::payload, &OutboxColumns::payload},
    {"headers", &ConnectorOutbox::headers, &OutboxColumns::headers},
    {"transactionId", &ConnectorOutbox::transaction_id, &OutboxColumns::transaction_id},
    {"queue", &ConnectorOutbox::queue, &OutboxColumns::queue},
}};

RequestResult<OutboxColumns> outbox_from_json(const ConnectorOutbox& json, const std::string& path) {
  OutboxColumns out{.header_columns = json.header_columns.value_or(std::vector<std::string>()),
                    .queues = json.queues.value_or(std::vector<std::string>())};
  for (const OutboxField& field : kOutboxFields) {
    const auto& column = json.*field.json;
    if (!column) continue;

    if (!fits_identifier(*column))
      return invalid_document("{}.{} must have 1 to {} bytes", path, field.name, kIdentifierBytesMax);
    out.*field.column = *column;
  }
  if (!out.header_columns.empty())
    if (auto fault = check_column_list(out.header_columns, path + ".headerColumns")) return *std::move(fault);

  // Grants are checked against the document, so a row can name only what that lists.
  if (out.queue.empty() != out.queues.empty())
    return invalid_document(
        "{0}.queue, which names a column, and {0}.queues, which lists the queues that this "
        "column may name, must be set together",
        path);
  for (std::size_t index = 0; index < out.queues.size(); ++index)
    if (auto fault = check_source_queue(out.queues[index], fmt::format("{}.queues[{}]", path, index)))
      return *std::move(fault);
  if (std::set(out.queues.begin(), out.queues.end()).size() != out.queues.size())
    return invalid_document("{}.queues has a queue twice", path);
  return out;
}

std::variant<bool, ConnectorOutbox> outbox_to_json(const OutboxColumns& columns) {
  if (columns == OutboxColumns()) return true;

  ConnectorOutbox out;
  for (const OutboxField& field : kOutboxFields)
    if (const std::string& column = columns.*field.column; !column.empty()) out.*field.json = column;
  if (!columns.header_columns.empty()) out.header_columns = columns.header_columns;
  if (!columns.queues.empty()) out.queues = columns.queues;
  return out;
}

// Checks `columns`, `exclude` and `where`, which `table` has.
DocumentFault check_selection(const ConnectorTable& json, const SourceTable& table, const std::string& path) {
  for (const auto& [field, is_set] : {std::pair{"columns", json.columns.has_value()},
                                      {"exclude", json.exclude.has_value()},
                                      {"where", json.where.has_value()}})
    if (is_set && table.outbox)
      return invalid_document("{}.{} cannot be set for an outbox, each of whose rows is a message", path,
                              field);
  if (json.columns && json.exclude)
    return invalid_document("{0}.columns cannot be combined with {0}.exclude", path);
  if (json.where && json.where->find_first_not_of(" \t\r\n") == std::string::npos)
    return invalid_document("{}.where must be an SQL condition", path);

  if (json.columns)
    if (auto fault = check_column_list(table.columns, path + ".columns", kTableColumnsMax)) return fault;
  if (!table.exclude.empty())
    if (auto fault = check_column_list(table.exclude, path + ".exclude", kTableColumnsMax)) return fault;

  for (const std::string& column : table.partition_by.columns)
    if (!table.selects(column))
      return invalid_document(
          "{}.partitionBy has the column {}, which is left out; the names of the partitions "
          "would have its values",
          path, column);
  return std::nullopt;
}

RequestResult<SourceTable> source_table_from_json(const ConnectorTable& json, const std::string& path) {
  auto table = table_from_json(json.table, path + ".table");
  if (!table) return std::move(table).error();
  SourceTable out{.table = *std::move(table),
                  .queue = json.queue,
                  .columns = json.columns.value_or(std::vector<std::string>()),
                  .exclude = json.exclude.value_or(std::vector<std::string>()),
                  .where = json.where.value_or("")};

  if (json.outbox) {
    const auto* names = std::get_if<ConnectorOutbox>(&*json.outbox);
    auto columns = outbox_from_json(names != nullptr ? *names : ConnectorOutbox(), path + ".outbox");
    if (!columns) return std::move(columns).error();
    out.outbox = names != nullptr || std::get<bool>(*json.outbox);
    out.outbox_columns = *std::move(columns);
  }

  if (json.partition_by) {
    if (out.outbox)
      return invalid_document("{}.partitionBy cannot be set for an outbox, whose rows name their partition",
                              path);
    auto layout = layout_from_json(*json.partition_by, path + ".partitionBy");
    if (!layout) return std::move(layout).error();
    out.partition_by = *std::move(layout);
  }

  if (auto fault = check_selection(json, out, path)) return *std::move(fault);
  if (auto fault = check_source_queue(out.queue, path + ".queue")) return *std::move(fault);
  if (out.partition_by.kind == PartitionBy::Kind::hash && !machine::is_topic_name(out.queue))
    return invalid_document(
        "{}.queue must be the name of a topic, because partitionBy is a hash: at most 249 letters, digits, "
        "dots, underscores and hyphens",
        path);
  return out;
}

DocumentFault check_tables_agree(const SourceSettings& source) {
  using enum PartitionBy::Kind;
  std::set<std::pair<std::string_view, std::string_view>> names;
  std::map<std::string_view, std::int32_t> hash_counts;  // by queue

  for (std::size_t index = 0; index < source.tables.size(); ++index) {
    const SourceTable& table = source.tables[index];
    const PartitionBy& layout = table.partition_by;
    if (!names.emplace(table.table.schema, table.table.name).second)
      return invalid_document("source.tables[{}].table is already in the list", index);

    if (layout.kind == hash &&
        hash_counts.emplace(table.queue, layout.partitions).first->second != layout.partitions)
      return invalid_document(
          "source.tables[{}].partitionBy.hash must be {}, as for the other tables of its queue", index,
          hash_counts[table.queue]);

    if (source.on_truncate == OnTruncate::emit && !table.outbox && layout.kind != single)
      return invalid_document(
          R"(source.onTruncate can be emit only if source.tables[{}].partitionBy is "single", because an event )"
          "is in order only within its partition",
          index);
  }
  return std::nullopt;
}

RequestResult<SourceSettings> source_from_json(std::string_view name, const ConnectorSource& json) {
  std::string own_name = fmt::format("queen_{}", name);
  std::ranges::replace(own_name, '-', '_');
  SourceSettings out{.tables = {},
                     .slot = json.slot.value_or(own_name),
                     .publication = json.publication.value_or(own_name),
                     .manage_publication = json.manage_publication,
                     .snapshot = json.snapshot,
                     .snapshot_chunk_rows = json.snapshot_chunk_rows,
                     .max_bundle_messages = json.max_bundle_messages,
                     .max_bundle_bytes = json.max_bundle_bytes,
                     .linger_ms = json.linger_ms,
                     .heartbeat_seconds = json.heartbeat_seconds,
                     .on_truncate = json.on_truncate,
                     .repair = json.repair.value_or(true),
                     .fill_unchanged = json.fill_unchanged.value_or(true)};

  const auto is_slot_character = [](char c) { return is_lower_or_digit(c) || c == '_'; };
  for (const auto& [field, value] : {std::pair{"slot", &out.slot}, {"publication", &out.publication}})
    if (!fits_identifier(*value) || !std::ranges::all_of(*value, is_slot_character))
      return invalid_document("source.{} must have 1 to {} lower-case letters, digits and underscores", field,
                              kIdentifierBytesMax);

  for (const ConnectorTable& one : json.tables) {
    auto table = source_table_from_json(one, fmt::format("source.tables[{}]", out.tables.size()));
    if (!table) return std::move(table).error();
    out.tables.push_back(*std::move(table));
  }
  if (auto fault = check_tables_agree(out)) return *std::move(fault);
  return out;
}

ConnectorSource source_to_json(const SourceSettings& source, DocumentForm form) {
  ConnectorSource out{.tables = {},
                      .slot = source.slot,
                      .publication = source.publication,
                      .manage_publication = source.manage_publication,
                      .snapshot = source.snapshot,
                      .snapshot_chunk_rows = source.snapshot_chunk_rows,
                      .max_bundle_messages = source.max_bundle_messages,
                      .max_bundle_bytes = source.max_bundle_bytes,
                      .linger_ms = source.linger_ms,
                      .heartbeat_seconds = source.heartbeat_seconds,
                      .on_truncate = source.on_truncate,
                      .repair = new_field(source.repair, true, form),
                      .fill_unchanged = new_field(source.fill_unchanged, true, form)};

  for (const SourceTable& table : source.tables) {
    ConnectorTable& one =
        out.tables.emplace_back(ConnectorTable{.table = table_name_text(table.table), .queue = table.queue});
    if (table.outbox)
      one.outbox = outbox_to_json(table.outbox_columns);
    else
      one.partition_by = layout_to_json(table.partition_by);

    if (!table.columns.empty()) one.columns = table.columns;
    if (!table.exclude.empty()) one.exclude = table.exclude;
    if (!table.where.empty()) one.where = table.where;
  }
  return out;
}

// Sinks.

struct MetadataField {
  std::string_view name;
  wire::Omitted<std::string> ConnectorMetadata::* json;
  std::string MetadataColumns::* column;
};
constexpr std::array<MetadataField, 6> kMetadataFields{{
    {"partition", &ConnectorMetadata::partition, &MetadataColumns::partition},
    {"partitionId", &ConnectorMetadata::partition_id, &MetadataColumns::partition_id},
    {"offset", &ConnectorMetadata::offset, &MetadataColumns::offset},
    {"transactionId", &ConnectorMetadata::transaction_id, &MetadataColumns::transaction_id},
    {"createdAt", &ConnectorMetadata::created_at, &MetadataColumns::created_at},
    {"payload", &ConnectorMetadata::payload, &MetadataColumns::payload},
}};

RequestResult<MetadataColumns> metadata_from_json(const ConnectorMetadata& json) {
  MetadataColumns out;
  std::set<std::string_view> taken;
  for (const MetadataField& field : kMetadataFields) {
    const auto& column = json.*field.json;
    if (!column) continue;

    if (!fits_identifier(*column))
      return invalid_document("sink.metadata.{} must have 1 to {} bytes", field.name, kIdentifierBytesMax);
    if (!taken.insert(*column).second)
      return invalid_document("sink.metadata.{} names the same column as another property", field.name);
    out.*field.column = *column;
  }
  return out;
}

DocumentFault check_fields_of_mode(const ConnectorSink& json) {
  const std::string_view mode = boost::describe::enum_to_string(json.mode, "");
  const bool is_sql = json.mode == SinkMode::sql;
  const bool finds_rows = json.mode == SinkMode::upsert || json.mode == SinkMode::cdc;

  for (const auto& [field, is_unused] : {std::pair{"table", json.table && is_sql},
                                         {"metadata", json.metadata && is_sql},
                                         {"key", json.key && !finds_rows},
                                         {"sweep", json.sweep && json.mode != SinkMode::cdc},
                                         {"statement", json.statement && !is_sql},
                                         {"params", json.params && !is_sql}})
    if (is_unused) return invalid_document("sink.{} has no effect in the mode {}; remove it", field, mode);

  if (is_sql ? !json.statement : !json.table)
    return invalid_document("sink.{} is required in the mode {}", is_sql ? "statement" : "table", mode);
  return std::nullopt;
}

DocumentFault check_sink_settings(const SinkSettings& sink) {
  if (sink.consumer_group == machine::kQueueMode)
    return invalid_document("sink.consumerGroup must not be {}", machine::kQueueMode);
  if (!request::names_fit(kDefaultTenant, sink.queue, request::kDefaultPartition, sink.consumer_group))
    return invalid_document("sink.queue and sink.consumerGroup must have at most {} bytes together",
                            request::kNameBudgetBytes - kDefaultTenant.size());
  if (sink.table == sink.progress_table)
    return invalid_document("sink.progressTable must differ from sink.table");

  for (std::size_t index = 0; index < sink.params.size(); ++index)
    if (!parse_param(sink.params[index]))
      return invalid_document("sink.params[{}] must be {}", index, kParamForms);
  return std::nullopt;
}

RequestResult<SinkSettings> sink_from_json(std::string_view name, const ConnectorSink& json) {
  if (auto fault = check_fields_of_mode(json)) return *std::move(fault);
  if (auto fault = json.key ? check_column_list(*json.key, "sink.key") : std::nullopt)
    return *std::move(fault);

  RequestResult<TableName> table = TableName();
  if (json.table) table = table_from_json(*json.table, "sink.table");
  if (!table) return std::move(table).error();

  RequestResult<TableName> progress_table = SinkSettings().progress_table;
  if (json.progress_table) progress_table = table_from_json(*json.progress_table, "sink.progressTable");
  if (!progress_table) return std::move(progress_table).error();

  auto metadata = metadata_from_json(json.metadata.value_or(ConnectorMetadata()));
  if (!metadata) return std::move(metadata).error();

  auto filter = connector::filter_of(json.where);
  if (!filter) return std::move(filter).error();
  if (json.where && json.mode == SinkMode::cdc)
    return invalid_document(
        "sink.where cannot be used in the mode cdc, where a row that stops matching would stay; give the "
        "source's table a where");

  SinkSettings out{.queue = json.queue,
                   .table = *std::move(table),
                   .mode = json.mode,
                   .consumer_group = json.consumer_group.value_or(fmt::format("pg-{}", name)),
                   .starts_at_oldest = json.subscription_mode == SinkSubscription::all,
                   .key = json.key.value_or(std::vector<std::string>()),
                   .statement = json.statement.value_or(""),
                   .params = json.params.value_or(std::vector<std::string>()),
                   .batch = json.batch,
                   .workers = json.workers,
                   .lease_seconds = json.lease_seconds,
                   .max_attempts = json.max_attempts,
                   .progress_table = *std::move(progress_table),
                   .create_progress_table = json.create_progress_table,
                   .metadata = *std::move(metadata),
                   .sweep = json.sweep.value_or(false),
                   .filter = *std::move(filter)};
  if (auto fault = check_sink_settings(out)) return *std::move(fault);
  return out;
}

ConnectorSink sink_to_json(const SinkSettings& sink, DocumentForm form) {
  ConnectorSink out{
      .queue = sink.queue,
      .mode = sink.mode,
      .consumer_group = sink.consumer_group,
      .subscription_mode = sink.starts_at_oldest ? SinkSubscription::all : SinkSubscription::new_,
      .batch = sink.batch,
      .workers = sink.workers,
      .lease_seconds = sink.lease_seconds,
      .max_attempts = sink.max_attempts,
      .progress_table = table_name_text(sink.progress_table),
      .create_progress_table = sink.create_progress_table};
  if (!sink.filter.empty()) out.where = connector::Where{sink.filter};
  if (sink.mode == SinkMode::sql) {
    out.statement = sink.statement;
    out.params = sink.params;
    return out;
  }

  out.table = table_name_text(sink.table);
  if (sink.mode == SinkMode::cdc) out.sweep = new_field(sink.sweep, false, form);
  if (!sink.key.empty()) out.key = sink.key;
  for (const MetadataField& field : kMetadataFields) {
    const std::string& column = sink.metadata.*field.column;
    if (column.empty()) continue;
    if (!out.metadata) out.metadata.emplace();
    (*out.metadata).*field.json = column;
  }
  return out;
}

using ConnectorSettings = decltype(Document::settings);

RequestResult<ConnectorSettings> settings_from_json(std::string_view name, const ConnectorDocument& json) {
  const bool is_source = json.kind == ConnectorKind::source;
  const std::string_view kind = is_source ? "source" : "sink";
  if (is_source ? !json.source : !json.sink)
    return invalid_document("{0} is required, because kind is {0}", kind);
  if (json.source && json.sink)
    return invalid_document("{} has no effect, because kind is {}; remove it", is_source ? "sink" : "source",
                            kind);

  if (is_source) {
    auto source = source_from_json(name, *json.source);
    if (!source) return std::move(source).error();
    return ConnectorSettings(*std::move(source));
  }
  auto sink = sink_from_json(name, *json.sink);
  if (!sink) return std::move(sink).error();
  return ConnectorSettings(*std::move(sink));
}

}  // namespace

std::optional<SslMode> SslModeName::parse(std::string_view name) {
  const auto found = std::ranges::find(kSslModeNames, name);
  if (found == kSslModeNames.end()) return std::nullopt;
  return static_cast<SslMode>(found - kSslModeNames.begin());
}

bool SslModeName::read(const JsonValue& json) {
  const auto parsed = parse(string_of(json).value_or(""));
  if (parsed) mode = *parsed;
  return parsed.has_value();
}

void SslModeName::write(JsonWriter& out) const {
  out.text(kSslModeNames.at(static_cast<std::size_t>(mode)));
}

RequestResult<ParsedDocument> parse_document(std::string_view name, const JsonValue& body) {
  ConnectorRequest json;
  if (auto fault = read_strictly(body, json)) return *std::move(fault);

  auto parsed = document_from_json(name, json);
  if (parsed && wire::json_size(document_to_json(parsed->document)) > kDocumentBytesMax)
    return invalid_document("the document must have at most {} bytes; spread its tables over several sources",
                            kDocumentBytesMax);
  return parsed;
}

RequestResult<ParsedDocument> document_from_json(std::string_view name, const ConnectorDocument& json) {
  RequestResult<ConnectorConnection> fields = json.connection;
  if (json.connection.url) fields = expand_url(json.connection);
  if (!fields) return std::move(fields).error();
  auto connection = connection_from_json(*fields);
  if (!connection) return std::move(connection).error();

  auto settings = settings_from_json(name, json);
  if (!settings) return std::move(settings).error();

  RequestResult<ParsedDocument> parsed(std::in_place);
  parsed->document.enabled = json.enabled;
  parsed->document.connection = *std::move(connection);
  parsed->document.settings = *std::move(settings);
  parsed->keeps_password = !fields->password;
  parsed->keeps_sweep = json.sink && json.sink->mode == SinkMode::cdc && !json.sink->sweep;
  return parsed;
}

ConnectorDocument document_to_json(const Document& document, DocumentForm form) {
  ConnectorDocument out{.enabled = document.enabled,
                        .connection = connection_to_json(document.connection, form)};
  if (const auto* source = std::get_if<SourceSettings>(&document.settings)) {
    out.source = source_to_json(*source, form);
  } else {
    out.kind = ConnectorKind::sink;
    out.sink = sink_to_json(std::get<SinkSettings>(document.settings), form);
  }
  return out;
}

std::optional<std::string_view> find_new_setting(const Document& document) {
  const ConnectorDocument json = document_to_json(document, DocumentForm::stored);
  if (json.connection.allow_weak_password) return "connection.allowWeakPassword";
  if (json.connection.channel_binding) return "connection.channelBinding";
  if (json.sink && json.sink->sweep) return "sink.sweep";
  if (json.sink && json.sink->where) return "sink.where";
  if (!json.source) return std::nullopt;

  if (json.source->repair) return "source.repair";
  if (json.source->fill_unchanged) return "source.fillUnchanged";
  for (const ConnectorTable& table : json.source->tables) {
    if (table.columns) return "source.tables[].columns";
    if (table.exclude) return "source.tables[].exclude";
    if (table.where) return "source.tables[].where";
    if (table.outbox && std::holds_alternative<ConnectorOutbox>(*table.outbox))
      return "an object in source.tables[].outbox";
  }
  return std::nullopt;
}

connector::ParsedDocument to_connector(std::string_view name, ParsedDocument parsed) {
  ConnectionSettings& connection = parsed.document.connection;
  const auto* sink = std::get_if<SinkSettings>(&parsed.document.settings);

  connector::ParsedDocument out;
  out.secret = std::exchange(connection.password, {});
  out.keeps_secret = parsed.keeps_password;
  out.keeps_settings = parsed.keeps_sweep;
  out.document = {.engine = kEngineName,
                  .is_source = sink == nullptr,
                  .enabled = parsed.document.enabled,
                  .queues = queues_of(name, parsed.document),
                  .consumer_group = sink != nullptr ? sink->consumer_group : "",
                  .applies_deletions = sink != nullptr && sink->mode == SinkMode::cdc,
                  // A source has one connection for its stream, and one for queries.
                  .connections = sink != nullptr ? sink->workers : 2,
                  .secret_scope = password_scope(connection),
                  .json = wire::to_json(document_to_json(parsed.document))};
  out.document.settings = std::move(parsed.document);
  return out;
}

std::optional<TableName> parse_table_name(std::string_view text) {
  std::optional<std::string> schema = "public";
  std::optional<std::string> name = take_identifier(text);
  if (text.starts_with('.')) {
    text.remove_prefix(1);
    schema = std::exchange(name, take_identifier(text));
  }

  if (!text.empty() || !schema || !name || !fits_identifier(*schema) || !fits_identifier(*name))
    return std::nullopt;
  return TableName{.schema = *std::move(schema), .name = *std::move(name)};
}

std::string table_name_text(const TableName& table) {
  return identifier_text(table.schema) + '.' + identifier_text(table.name);
}

}  // namespace queen::postgres
