// The routes for the typed columns of a queue (docs/reference/lake.md, "Columns"). They change only what the
// operator declares; the queue's owner makes columns of that.
#include "api/routes/browse.h"
#include "catalog/lake.h"
#include "catalog/suggestions.h"
#include "query/resources.h"
#include "query/state/state_reads.h"
#include "schema/sample.h"
#include "sink_format/columns_row.h"
#include "sink_format/manifest.h"
#include "sink_runtime/io/calls.h"

namespace queen::catalog {
namespace {

// lake::parse_declarations() reads and checks these two.
struct LakeColumn {
  static constexpr bool kAllRequired = true;
  static constexpr std::array kFields{
      field("pointer", "A JSON pointer into the payload, or into the value of the struct around it."),
      field("type",
            "boolean, int, long, float, double, decimal(precision,scale), string, binary, json, date, "
            "timestamp, timestamp_ntz, struct, list or map."),
      field("unit", "For a timestamp or a date: d, s, ms, us or ns. A number counts these since 1970."),
      field("fields",
            "The columns of a struct, the `element` of a list, or the `key` and `value` of a map.")};
  std::string name, pointer, type;
  wire::Omitted<std::string> unit;
  wire::Omitted<std::vector<JsonValue>> fields;
};
BOOST_DESCRIBE_STRUCT(LakeColumn, (), (name, pointer, type, unit, fields))

struct LakeColumnType {
  static constexpr bool kAllRequired = true;
  static constexpr std::array kFields{
      field("pointer", "From the payload on, with * for the positions in a list and the keys of a map."),
      field("type", "As for a column, except struct, list and map.")};
  std::string pointer, type;
  wire::Omitted<std::string> unit;
};
BOOST_DESCRIBE_STRUCT(LakeColumnType, (), (pointer, type, unit))

struct LakeField {
  static constexpr std::array kFields{
      field("name", "With those of the columns around it, such as items.element.sku."),
      field("depth", "How many columns are around it."),
      field("source", "Where its type comes from: values, schema or declaration."),
      field("automatic", "False if it is one of `columns`, or in one."),
      field("replaces", "Of a successor: the column whose name it takes once older files have it too.")};
  std::string name, pointer, type;
  int depth = 0;
  std::string source;
  bool automatic = false;
  std::uint64_t misfits = 0;
  Omitted<std::string> replaces{};
};
BOOST_DESCRIBE_STRUCT(LakeField, (), (name, pointer, type, depth, source, automatic, misfits, replaces))

using MisfitCounts = std::map<std::string, std::uint64_t>;

struct LakeColumns {
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{
      field("queue", "Ignored in a request."),
      field("version", "If it is sent, it must be the current one. Required to drop a column.")
          .range(0)
          .literal()
          .expected("a non-negative integer"),
      field("columns", "Those that are declared.").required(),
      field("misfits", "By top-level column, the values in the lake that did not fit. Ignored in a request."),
      field("mode", "auto or manual; default leaves it to the sink. It stays if a request omits it."),
      field("ignored", "The pointers that get no automatic column. They stay if a request omits them."),
      field("types", "Types for automatic columns. They stay if a request omits them."),
      field("automatic", "Whether new fields get columns. Ignored in a request."),
      field("schema",
            "All columns, each before those in it, once the queue has had any. Ignored in a request."),
      field("unplaced_rows", "The rows with a value that has no column. Ignored in a request.")};
  wire::Deferred<std::string> queue;
  std::optional<std::uint64_t> version;
  wire::Deferred<std::vector<LakeColumn>> columns;
  wire::Deferred<MisfitCounts> misfits;
  Omitted<std::string> mode{};
  Omitted<wire::Deferred<std::vector<std::string>>> ignored{};
  Omitted<wire::Deferred<std::vector<LakeColumnType>>> types{};
  Omitted<bool> automatic{};
  Omitted<wire::Deferred<std::vector<LakeField>>> schema{};
  Omitted<std::uint64_t> unplaced_rows{};
};
BOOST_DESCRIBE_STRUCT(LakeColumns, (),
                      (queue, version, columns, misfits, mode, ignored, types, automatic, schema,
                       unplaced_rows))

// A queue's columns as this node's store has them.
struct StoredColumns {
  sink::Committed pointer;
  sink::ColumnsRow row;       // as it applies: if the stored one is ignored, it stands for the columns in use
  std::uint64_t version = 0;  // of that row; 0 if there is none
  lake::Columns next;         // those of the next window, before it adds automatic ones
};

sink::ColumnRules rules_of(const Lake& lake) {
  const bool is_parquet = lake.settings().kind.format == lake::Format::parquet;
  return {.mode = is_parquet ? lake.settings().columns : sink::ColumnMode::manual};
}

StoredColumns columns_after(const Lake& lake, const std::string& queue, sink::Committed pointer) {
  const auto row = lake.find(sink::columns_key(queue));
  StoredColumns out{.pointer = std::move(pointer), .row = {}, .version = row ? row->version : 0, .next = {}};
  const auto value = row ? std::optional<std::string>(row->value) : std::nullopt;
  out.next = sink::declared_columns(out.pointer, value, rules_of(lake)).columns;

  const sink::ColumnsRow parsed = sink::parse_columns_row(value.value_or("")).value_or(sink::ColumnsRow());
  out.row = {.declared = lake::declarations_of(out.next),
             .automatic = parsed.automatic,
             .dropped = sink::dropped_ids(parsed, out.pointer.columns)};
  return out;
}

RequestResult<StoredColumns> stored_columns(const Lake& lake, const std::string& queue) {
  auto pointer = lake.pointer_with_columns(queue);
  if (!pointer) return RequestError{ErrorCode::lake_unavailable, pointer.error().what};
  return columns_after(lake, queue, *std::move(pointer));
}

// NOLINTNEXTLINE(performance-unnecessary-value-param): the signature of ObjectReader::Read::convert
Result<std::string> tree_of_manifest(const std::string& /*key*/, Bytes object, std::uint64_t /*bytes_max*/) {
  const auto manifest = sink::parse_manifest(object);
  if (!manifest) return manifest.error();
  return lake::encode_columns(manifest->columns);
}

// Nobody seals the tree of a deleted queue again, so its key may be retired. The last manifest has the tree
// too. Returns nullopt if that cannot be read either.
Task<std::optional<sink::Committed>> pointer_with_manifests_columns(Lake lake, std::string queue) {
  auto pointer = lake.pointer(queue).value_or(std::nullopt);
  if (!pointer) co_return std::nullopt;

  sink::Committed& committed = pointer->committed;
  ObjectReader::Read read{.lake = nullptr,
                          .keys = {sink::manifest_key(lake.path(queue), committed.k)},
                          .generation = pointer->created_us,
                          .convert = tree_of_manifest};
  const auto trees = co_await std::move(lake).download(std::move(read));
  if (!trees || !trees->front() || !committed.load_tree(**trees->front())) co_return std::nullopt;
  co_return std::move(committed);
}

// Clients do not deal with revisions and ids.
std::string shown_columns(const std::vector<lake::Column>& columns) {
  lake::Columns list;
  list.assign(columns.begin(), columns.end());
  return lake::encode_columns(list);
}

std::vector<LakeField> describe_fields(const lake::Columns& tree, const sink::Misfits& misfits) {
  std::vector<LakeField> fields;
  std::map<int, std::string> names;
  bool automatic = false;
  for (const lake::ColumnPath& path : lake::paths_of(tree)) {
    const lake::Column& column = *path.column;
    if (path.depth == 0) automatic = column.inferred.has_value();
    names[column.id] = path.name;
    const lake::TypeSource source = column.inferred ? column.inferred->source
                                    : automatic     ? lake::TypeSource::values  // the key of a map
                                                    : lake::TypeSource::declaration;
    fields.push_back({.name = path.name,
                      .pointer = path.pointer,
                      .type = lake::type_name(column),
                      .depth = path.depth,
                      .source = std::string(name_of(source)),
                      .automatic = automatic,
                      .misfits = misfits.count_of(column.id)});
    if (column.replaces != 0) fields.back().replaces = names[column.replaces];
  }
  return fields;
}

MisfitCounts misfits_by_name(const lake::Columns& columns, const sink::Misfits& misfits) {
  MisfitCounts counts;
  for (const lake::Column& column : columns) {
    std::uint64_t& count = counts[column.name] = misfits.count_of(column.id);
    lake::each_column(column.fields, [&](const lake::Column& one) { count += misfits.count_of(one.id); });
  }
  return counts;
}

Reply<LakeColumns> columns_reply(const std::string& queue, const StoredColumns& stored) {
  const sink::Misfits& misfits = stored.pointer.misfits;
  const lake::Declarations& declared = stored.row.declared;
  const std::string name = json_string(to_valid_utf8(queue)), columns = shown_columns(declared.columns),
                    counts = wire::to_json(misfits_by_name(stored.next, misfits));
  LakeColumns out{{wire::raw(name)}, stored.version, {wire::raw(columns)}, {wire::raw(counts)}};
  if (stored.row.automatic) out.mode = *stored.row.automatic ? "auto" : "manual";
  if (stored.next == lake::Columns()) return out;

  const std::string ignored = wire::to_json(declared.overrides.ignored),
                    types = shown_columns(declared.overrides.types),
                    schema = wire::to_json(describe_fields(stored.next, misfits));
  out.ignored = wire::Deferred<std::vector<std::string>>{wire::raw(ignored)};
  out.types = wire::Deferred<std::vector<LakeColumnType>>{wire::raw(types)};
  out.automatic = stored.next.automatic;
  out.schema = wire::Deferred<std::vector<LakeField>>{wire::raw(schema)};
  out.unplaced_rows = misfits.unplaced_rows();
  return out;
}

Task<Reply<LakeColumns>> get_columns(Request& request) {
  auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  const auto stored = stored_columns(*lake, queue);
  if (stored) co_return columns_reply(queue, *stored);

  auto pointer = co_await pointer_with_manifests_columns(*std::move(lake), queue);
  const auto lake_again = Lake::of(request);  // the download has released it
  if (!pointer || !lake_again) co_return stored.error();
  co_return columns_reply(queue, columns_after(*lake_again, queue, *std::move(pointer)));
}

struct ColumnsRequest {
  lake::Declarations declared;
  LakeColumns given;  // shows which fields the request has
};

RequestResult<ColumnsRequest> parse_columns_request(std::string_view body) {
  if (const auto json = request::body_value(body); !json) return json.error();
  auto declared = lake::parse_declarations(body);
  if (!declared) return api::bad_request(declared.error().what);

  ColumnsRequest out{*std::move(declared), {}};
  // NOLINTNEXTLINE(cppcoreguidelines-slicing): the response needs only the RequestError
  if (const auto read = api::read_body(body, out.given); !read) return read.error();
  if (const std::string mode = out.given.mode.value_or("auto");
      mode != "auto" && mode != "manual" && mode != "default")
    return api::bad_request("mode must be auto, manual or default");
  return out;
}

std::optional<RequestError> check_takes_columns(const Lake& lake, const std::string& queue) {
  if (lake.settings().kind.format != lake::Format::parquet)
    return RequestError{ErrorCode::lake_not_parquet, "typed columns need a sink whose format is parquet"};
  return check_mirrors(lake, queue);
}

// Returns the row for a request, which keeps what the request omits.
sink::ColumnsRow requested_row(const StoredColumns& stored, const ColumnsRequest& wanted) {
  sink::ColumnsRow row{
      .declared = wanted.declared, .automatic = stored.row.automatic, .dropped = stored.row.dropped};
  if (!wanted.given.ignored) row.declared.overrides.ignored = stored.row.declared.overrides.ignored;
  if (!wanted.given.types) row.declared.overrides.types = stored.row.declared.overrides.types;
  if (const auto& mode = wanted.given.mode)
    row.automatic = *mode == "default" ? std::nullopt : std::optional(*mode == "auto");
  return row;
}

// Returns the declared columns of `stored` that `row` lacks. Errors: bad_request, if it cannot apply.
RequestResult<std::vector<lake::Column>> dropped_columns(const StoredColumns& stored,
                                                         const sink::ColumnsRow& row) {
  const auto before = lake::declare_columns(stored.pointer.columns, stored.row.declared,
                                            stored.next.automatic, stored.row.dropped);
  const auto after = before ? lake::declare_columns(*before, row.declared, stored.next.automatic) : before;
  if (!after) return api::bad_request(after.error().what);

  std::vector<lake::Column> dropped;
  for (const lake::Column& column : *before) {
    const bool is_declared =
        std::ranges::count(stored.row.declared.columns, column.name, &lake::Column::name) > 0;
    if (is_declared && !after->index_of(column.id)) dropped.push_back(column);
  }
  return dropped;
}

RequestResult<std::string> change_columns(const StoredColumns& stored, const ColumnsRequest& wanted,
                                          const query::StateReads& state) {
  const auto& version = wanted.given.version;
  if (version && *version != stored.version)
    return RequestError{ErrorCode::columns_conflict,
                        fmt::format("version is {}, but the columns have version {}; read them again",
                                    *version, stored.version)};

  sink::ColumnsRow row = requested_row(stored, wanted);
  const auto dropped = dropped_columns(stored, row);
  if (!dropped) return dropped.error();
  if (!dropped->empty() && !version)
    return RequestError{ErrorCode::columns_conflict,
                        fmt::format("the list lacks the column {}; to drop it, also send the current version",
                                    dropped->front().name)};

  // The key of a dropped column would get an automatic one with the next window.
  std::vector<std::string>& ignored = row.declared.overrides.ignored;
  for (const lake::Column& column : *dropped) {
    std::vector<std::string> pointers = column.renamed_to;
    pointers.insert(pointers.begin(), column.pointer);
    for (const std::string& pointer : pointers) {
      const auto has_it = [&](const lake::Column& other) {
        return other.id != column.id && other.pointer == pointer;
      };
      const bool is_one_key = pointer.rfind('/') == 0;
      if (stored.next.automatic && !wanted.given.ignored && is_one_key &&
          std::ranges::none_of(stored.next, has_it) && std::ranges::count(ignored, pointer) == 0)
        ignored.push_back(pointer);
    }
  }

  // A column that has come back with its id is dropped no more.
  std::erase_if(row.dropped, [&stored](int id) { return stored.next.index_of(id).has_value(); });
  for (const lake::Column& column : *dropped) row.dropped.push_back(column.id);
  if (!state.upgrade_complete()) row.dropped.clear();
  std::erase_if(row.dropped, [&stored](int id) { return !stored.pointer.columns.index_of(id); });

  std::string document = sink::encode(row);
  if (const auto fits = sink::parse_columns_row(document); !fits) return api::bad_request(fits.error().what);
  return document;
}

Task<Reply<LakeColumns>> put_columns(Request& request) {
  const auto wanted = parse_columns_request(request.http.body);
  if (!wanted) co_return wanted.error();
  const auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  if (const auto error = check_takes_columns(*lake, queue)) co_return *error;
  auto stored = stored_columns(*lake, queue);
  if (!stored) co_return stored.error();
  const auto document = change_columns(*stored, *wanted, request.broker().queries().state());
  if (!document) co_return document.error();

  // The write fails if the row has changed since it was read, so that no request removes another's column.
  machine::KvCommand put{
      {sink::kv_put_required(sink::columns_key(queue), *document, std::nullopt, stored->version)}};
  request::RequestSummary summary{.needs_storage = true};
  summary.add_row(document->size());
  if (auto rejection = request.check_policy(summary)) co_return *rejection;
  const auto outcome = co_await write_documents(request, std::move(put));
  if (!outcome) co_return outcome.error();
  if (outcome->ops.empty() || !outcome->ops[0].row)
    co_return RequestError{ErrorCode::columns_conflict,
                           "another request has changed the columns; read them again"};

  stored->row = sink::parse_columns_row(*document).value();
  stored->version = outcome->ops[0].row->version;
  stored->next = sink::declared_columns(stored->pointer, *document, rules_of(*lake)).columns;
  co_return columns_reply(queue, *stored);
}

struct ColumnCandidates {
  std::vector<lake::Column> columns;
  std::size_t sampled = 0, unknown_schemas = 0;
};

// The newest schema comes first, so a field that has been widened gets its current type.
ColumnCandidates candidates_of(const Request& request, const Lake& lake, const query::MessagesView& newest,
                               schema::Form form) {
  constexpr std::size_t kSchemasMax = 8;
  const bool decodes = lake.settings().decodes(request.param("queue"));
  ColumnCandidates out;
  std::set<schema::SchemaId> seen;
  std::vector<std::string_view> json;
  for (const query::MessageView& message : newest.messages) {
    if (!message.payload_available) continue;
    ++out.sampled;
    const MessageContent content = MessageContent::of(message.payload);
    if (!content.binary && !content.is_null()) json.push_back(content.value);
    const auto id = decodes ? schema::framed_id(content.value) : std::nullopt;
    if (!id || seen.size() - out.unknown_schemas == kSchemasMax || !seen.insert(*id).second) continue;
    if (const auto decoder = lake.schemas().find(request.broker().queries().state(), request.tenant, *id))
      std::ranges::move(decoder->columns(content.value, form), std::back_inserter(out.columns));
    else
      ++out.unknown_schemas;
  }
  std::ranges::move(schema::columns_of_json(json), std::back_inserter(out.columns));
  return out;
}

struct SuggestedColumns {
  static constexpr std::array kFields{
      field("columns", "The declared ones."),
      field("suggested", "Append any of these to `columns`."),
      field("at_limit", "With all of these, there is no room for another column."),
      field("sampled", "The messages that were read."),
      field("unknown_schemas",
            "Schemas that this node lacks. It looks them up, so a later request may suggest more."),
      field("automatic", "Set if the queue has automatic columns, so that nothing is suggested.")};
  std::string queue;
  std::uint64_t version;
  wire::Deferred<std::vector<LakeColumn>> columns, suggested;
  bool at_limit;
  std::size_t sampled, unknown_schemas;
  Omitted<bool> automatic{};
};
BOOST_DESCRIBE_STRUCT(SuggestedColumns, (),
                      (queue, version, columns, suggested, at_limit, sampled, unknown_schemas, automatic))

Reply<SuggestedColumns> suggestions_for(const Request& request, const query::MessagesView& newest) {
  const std::string& queue = request.param("queue");
  const auto lake = Lake::of(request);
  if (!lake) return lake.error();
  if (const auto error = check_takes_columns(*lake, queue)) return *error;
  const auto stored = stored_columns(*lake, queue);
  if (!stored) return stored.error();

  const lake::Columns& next = stored->next;
  const ColumnCandidates candidates =
      next.automatic ? ColumnCandidates()
                     : candidates_of(request, *lake, newest, schema::Form{next.logical_types});
  const Suggestion found = suggest(next, candidates.columns);

  const std::string current = shown_columns(stored->row.declared.columns),
                    added = shown_columns(found.columns);
  SuggestedColumns out{to_valid_utf8(queue),      stored->version, {wire::raw(current)},
                       {wire::raw(added)},        found.at_limit,  candidates.sampled,
                       candidates.unknown_schemas};
  if (next.automatic) out.automatic = true;
  return out;
}

Task<Reply<SuggestedColumns>> suggest_columns(Request& request) {
  query::MessageQuery sample;
  sample.queue = request.param("queue");
  sample.to_us = INT64_MAX;
  sample.limit = 200;
  sample.payload_bytes_max = 4 << 20;
  const auto read = [&](const query::Resume& resume) -> Task<Reply<SuggestedColumns>> {
    const auto newest =
        co_await request.broker().admin().resources().messages(request.tenant, sample, resume);
    if (!newest) co_return newest.error();
    co_return suggestions_for(request, *newest);
  };
  co_return co_await api::read_in_turn<SuggestedColumns>(request, read);
}

}  // namespace

std::vector<api::Route> column_routes() {
  using enum http::Method;
  using enum api::Cost;
  constexpr std::string_view kNoSink = "The tenant has no sink, or the sink does not mirror the queue.";
  return {
      route<get_columns>(get, "/api/v1/lake/queues/:queue/columns", api::kRead, api::kMessagesInPath, bounded)
          .consistent()
          .describe("getLakeColumns", "Show a queue's typed columns", "Returns those of the next window.")
          .responds(404, kNoSink),
      route<suggest_columns>(get, "/api/v1/lake/queues/:queue/suggested-columns", api::kRead,
                             api::kMessagesInPath, bounded)
          .consistent()
          .describe("suggestLakeColumns", "Propose typed columns",
                    "Takes them from the schemas or the JSON of the newest 200 messages. It changes nothing.")
          .responds(404, kNoSink)
          .responds(409, "The sink does not write Parquet."),
      route<put_columns>(put, "/api/v1/lake/queues/:queue/columns", api::kConfigure, kManagesQueue, scan)
          .consistent()
          .body<LakeColumns>()
          .describe("putLakeColumns", "Set a queue's typed columns",
                    "Takes the whole list of declared columns. A column is recognized by its pointer, or "
                    "else by its name.")
          .example(R"({"columns":[{"name":"total","pointer":"/order/total","type":"long"}]})", {})
          .responds(404, kNoSink)
          .responds(409, "The version is stale or missing, or the sink does not write Parquet."),
  };
}

}  // namespace queen::catalog
