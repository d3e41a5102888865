// The routes under /api/v1/lake/queues: windows, typed columns, lost records and the signatures of erasures
// (docs/reference/lake.md).
#include "api/routes/browse.h"
#include "auth/bearer.h"
#include "catalog/lake.h"
#include "catalog/suggestions.h"
#include "lake/columns.h"
#include "machine/model/erasures.h"
#include "query/resources.h"
#include "schema/sample.h"
#include "sink/format/erasure_record.h"
#include "sink/format/manifest.h"
#include "sink/io/calls.h"

namespace queen::catalog {
namespace {

constexpr std::size_t kLostRangesShownMax = 100;
// A request holds the summaries of all its windows, and the owner of the bucket chooses their text.
constexpr std::size_t kSummaryBytesMax = 8 << 10;

struct LostOffsets {
  std::string_view partition;
  decltype(sink::LostRange::from) from, to;
};
BOOST_DESCRIBE_STRUCT(LostOffsets, (), (partition, from, to))

struct LakeWindow {
  std::uint64_t k;
  std::string_view format;
  Instant start, end, committed_at;
  std::uint64_t records = 0, bytes = 0, objects = 0, partitions = 0, lost_records = 0;
  std::vector<LostOffsets> lost{};
  Omitted<sink::Operation> operation{};  // of a maintenance window
};
BOOST_DESCRIBE_STRUCT(LakeWindow, (),
                      (k, format, start, end, committed_at, records, bytes, objects, partitions, lost_records,
                       lost, operation))

// NOLINTNEXTLINE(performance-unnecessary-value-param): the signature of ObjectReader::Read::convert
Result<std::string> summarize_manifest(const std::string& /*key*/, Bytes object,
                                       std::uint64_t /*bytes_max*/) {
  const auto manifest = sink::parse_manifest(object);
  if (!manifest) return manifest.error();
  if (!lake::parse_format(manifest->format)) return Error{Errc::corrupt, "the format is unknown"};
  const auto& bounds = manifest->bounds;
  LakeWindow out{bounds.k,        manifest->format,          bounds.t_start,
                 bounds.t_end,    manifest->committed_at_us, manifest->records,
                 manifest->bytes, manifest->objects.size(),  manifest->partitions};
  if (manifest->operation != sink::Operation::append) out.operation = manifest->operation;
  for (const sink::LostRange& range : manifest->lost) out.lost_records += range.count();
  std::size_t bytes = wire::to_json(out).size() - 2;  // without the closing brackets
  for (const sink::LostRange& range : manifest->lost) {
    if (out.lost.size() == kLostRangesShownMax ||
        bytes + json_string(range.partition).size() > kSummaryBytesMax)
      break;
    out.lost.push_back({range.partition, range.from, range.to});
    bytes += wire::to_json(out.lost.back()).size() + (out.lost.size() > 1 ? 1 : 0);
  }
  return wire::to_json(out);
}

struct WindowsQuery {
  static constexpr std::array kFields{
      field("before", "List the windows with a lower number.").range(1),
      field("limit", "The number of windows.").range(1, 200).range_error("limit must be from 1 to 200")};
  std::optional<std::uint64_t> before;
  std::size_t limit = 50;
};
BOOST_DESCRIBE_STRUCT(WindowsQuery, (), (before, limit))

struct LakeWindows {
  std::string queue;
  std::vector<wire::Deferred<LakeWindow>> windows{};
  std::vector<std::uint64_t> unreadable{};
  std::optional<std::uint64_t> next{};
};
BOOST_DESCRIBE_STRUCT(LakeWindows, (), (queue, windows, unreadable, next))

Task<Reply<LakeWindows>> list_windows(Request& request, api::Query<WindowsQuery> query) {
  auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  const auto found = lake->pointer(queue);
  if (!found) co_return RequestError{ErrorCode::lake_unavailable, found.error().what};

  const CommitPointer pointer = found->value_or(CommitPointer());
  const sink::LakePath path = lake->path(queue);  // not from the pointer, whose key is untrusted
  const std::uint64_t newest = std::min(pointer.committed.k, query.before.value_or(INT64_MAX) - 1);
  ObjectReader::Read read{nullptr, {}, pointer.created_us, summarize_manifest};
  for (std::uint64_t k = newest; k > 0 && read.keys.size() < query.limit; --k)
    read.keys.push_back(sink::manifest_key(path, k));
  const auto objects = co_await std::move(*lake).download(std::move(read));
  if (!objects) co_return objects.error();

  LakeWindows out{to_valid_utf8(queue)};
  for (std::size_t i = 0; i < objects->size(); ++i) {
    if (const auto& summary = (*objects)[i])
      out.windows.push_back({wire::raw(**summary)});
    else if (summary.error().code == Errc::not_found && newest - i < pointer.committed.maintained_k)
      co_return out;  // maintenance has deleted this manifest and the earlier ones
    else
      out.unreadable.push_back(newest - i);
  }
  if (const std::uint64_t older = newest - objects->size(); older > 0) out.next = older + 1;
  co_return out;
}

// lake::parse_columns() reads and checks these.
struct LakeColumn {
  static constexpr bool kAllRequired = true;
  static constexpr std::array kFields{
      field("pointer", "A JSON pointer into the payload."),
      field("type", "boolean, long, double, string, timestamp or decimal(precision,scale)."),
      field("unit", "For a timestamp: d, s, ms, us or ns. A number counts these since 1970.")};
  std::string name, pointer, type;
  wire::Omitted<std::string> unit;
};
BOOST_DESCRIBE_STRUCT(LakeColumn, (), (name, pointer, type, unit))

using MisfitCounts = std::map<std::string, std::uint64_t>;

struct LakeColumns {
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{
      field("queue", "Ignored in a request."),
      field("version", "If it is sent, it must be the current one. Required to drop a column.")
          .range(0)
          .literal()
          .expected("a non-negative integer"),
      field("columns", "At most 64.").required(),
      field("misfits",
            "By column, the values that did not fit since it last changed. Ignored in a request.")};
  wire::Deferred<std::string> queue;
  std::optional<std::uint64_t> version;
  wire::Deferred<std::vector<LakeColumn>> columns;
  wire::Deferred<MisfitCounts> misfits;
};
BOOST_DESCRIBE_STRUCT(LakeColumns, (), (queue, version, columns, misfits))

struct VersionedColumns {
  lake::Columns columns;
  std::optional<std::uint64_t> version;  // of the KV row; 0 if there is none. Optional in a request.
};

sink::Committed committed_or_empty(const Lake& lake, const std::string& queue) {
  return lake.pointer(queue).value_or(std::nullopt).value_or(CommitPointer()).committed;
}

// Clients do not deal with revisions and ids.
std::string shown_columns(lake::Columns columns) {
  columns.revision = 0;
  for (lake::Column& column : columns) column.id = 0;
  return lake::encode_columns(columns);
}

Reply<LakeColumns> columns_reply(const std::string& queue, const VersionedColumns& stored,
                                 sink::Committed pointer) {
  pointer.advance_columns(stored.columns, {});
  MisfitCounts counts;
  for (std::size_t i = 0; i < pointer.columns.size(); ++i)
    counts[pointer.columns[i].name] = pointer.misfits.empty() ? 0 : pointer.misfits[i];
  const std::string name = json_string(to_valid_utf8(queue)), columns = shown_columns(stored.columns),
                    misfits = wire::to_json(counts);
  return LakeColumns{{wire::raw(name)}, stored.version, {wire::raw(columns)}, {wire::raw(misfits)}};
}

// Returns the columns of the next window. Like the sink, it ignores a document that is invalid or cannot
// follow the columns in use.
VersionedColumns stored_columns(const Lake& lake, const std::string& queue, const sink::Committed& pointer) {
  VersionedColumns out{pointer.columns, 0};
  const auto row = lake.find(sink::columns_key(queue));
  if (!row) return out;
  out.version = row->version;
  auto wanted = sink::parse_columns_document(row->value);
  if (wanted && lake::check_evolution(out.columns, *wanted)) out.columns = *std::move(wanted);
  return out;
}

Reply<LakeColumns> get_columns(Request& request) {
  const auto lake = Lake::of(request);
  if (!lake) return lake.error();
  const std::string& queue = request.param("queue");
  const sink::Committed pointer = committed_or_empty(*lake, queue);
  return columns_reply(queue, stored_columns(*lake, queue, pointer), pointer);
}

RequestResult<VersionedColumns> parse_columns_request(std::string_view body) {
  if (const auto json = request::body_value(body); !json) return json.error();
  auto columns = sink::parse_columns_document(body);
  if (!columns) return api::bad_request(columns.error().what);
  LakeColumns in;
  // NOLINTNEXTLINE(cppcoreguidelines-slicing): the response needs only the RequestError
  if (const auto read = api::read_body(body, in); !read) return read.error();
  return VersionedColumns{*std::move(columns), in.version};
}

// Only queues that exist or are named in the settings get a document, which bounds their number.
std::optional<RequestError> check_mirrors(const Lake& lake, const std::string& queue) {
  const sink::UnitSettings& settings = lake.settings();
  if (std::ranges::count(settings.all_queues ? lake.live_queues() : settings.queues, queue) > 0)
    return std::nullopt;
  const auto remedy =
      settings.all_queues ? "create it with POST /api/v1/configure" : "add it to the sink's queues";
  return RequestError{ErrorCode::queue_not_mirrored,
                      fmt::format("the sink does not mirror the queue {}; {}",
                                  request::quoted_excerpt(to_valid_utf8(queue)), remedy)};
}

std::optional<RequestError> check_takes_columns(const Lake& lake, const std::string& queue) {
  if (lake.settings().kind.format != lake::Format::parquet)
    return RequestError{ErrorCode::lake_not_parquet, "typed columns need a sink whose format is parquet"};
  return check_mirrors(lake, queue);
}

RequestResult<lake::Columns> change_columns(const VersionedColumns& stored, const VersionedColumns& wanted) {
  if (wanted.version && wanted.version != stored.version)
    return RequestError{ErrorCode::columns_conflict,
                        fmt::format("version is {}, but the columns have version {}; read them again",
                                    *wanted.version, *stored.version)};
  auto next = lake::evolve_columns(stored.columns, wanted.columns);
  if (!next) return RequestError{ErrorCode::columns_conflict, next.error().what};
  for (std::size_t i = 0; i < stored.columns.size() && !wanted.version; ++i)
    if (!next->index_of(stored.columns.field_id(i)))
      return RequestError{
          ErrorCode::columns_conflict,
          fmt::format("the list lacks the column {}; to drop it, also send the current version",
                      stored.columns[i].name)};
  // The ids have made the document longer.
  if (const auto fits = sink::parse_columns_document(sink::encode_columns_document(*next)); !fits)
    return api::bad_request(fits.error().what);
  return *std::move(next);
}

Task<RequestResult<machine::KvOutcome>> write_documents(Request& request, machine::KvCommand command) {
  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  return request.submit(std::move(command));
}

Task<Reply<LakeColumns>> put_columns(Request& request) {
  const auto wanted = parse_columns_request(request.http.body);
  if (!wanted) co_return wanted.error();
  const auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  if (const auto error = check_takes_columns(*lake, queue)) co_return *error;
  const sink::Committed pointer = committed_or_empty(*lake, queue);
  const VersionedColumns stored = stored_columns(*lake, queue, pointer);
  const auto next = change_columns(stored, *wanted);
  if (!next) co_return next.error();

  // The write fails if the row has changed since it was read, so that no request removes another's column.
  const std::string document = sink::encode_columns_document(*next);
  machine::KvCommand put{
      {sink::kv_put_required(sink::columns_key(queue), document, std::nullopt, *stored.version)}};
  request::RequestSummary summary{.needs_storage = true};
  summary.add_row(document.size());
  if (auto rejection = request.check_policy(summary)) co_return *rejection;
  const auto outcome = co_await write_documents(request, std::move(put));
  if (!outcome) co_return outcome.error();
  if (outcome->ops.empty() || !outcome->ops[0].row)
    co_return RequestError{ErrorCode::columns_conflict,
                           "another request has changed the columns; read them again"};
  co_return columns_reply(queue, {*next, outcome->ops[0].row->version}, pointer);
}

struct ColumnCandidates {
  std::vector<lake::Column> columns;
  std::size_t sampled = 0, unknown_schemas = 0;
};

// The newest schema comes first, so a field that has been widened gets its current type.
ColumnCandidates candidates_of(const Request& request, const Lake& lake, const query::MessagesView& newest) {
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
      std::ranges::move(decoder->columns(content.value), std::back_inserter(out.columns));
    else
      ++out.unknown_schemas;
  }
  std::ranges::move(schema::columns_of_json(json), std::back_inserter(out.columns));
  return out;
}

struct SuggestedColumns {
  static constexpr std::array kFields{
      field("columns", "The current ones."), field("suggested", "Append any of these to `columns`."),
      field("at_limit", "With all of these, there is no room for another column."),
      field("sampled", "The messages that were read."),
      field("unknown_schemas",
            "Schemas that this node lacks. It looks them up, so a later request may suggest more.")};
  std::string queue;
  std::uint64_t version;
  wire::Deferred<std::vector<LakeColumn>> columns, suggested;
  bool at_limit;
  std::size_t sampled, unknown_schemas;
};
BOOST_DESCRIBE_STRUCT(SuggestedColumns, (),
                      (queue, version, columns, suggested, at_limit, sampled, unknown_schemas))

Task<Reply<SuggestedColumns>> suggest_columns(Request& request) {
  const std::string& queue = request.param("queue");
  query::MessageQuery sample;
  sample.queue = queue;
  sample.to_us = INT64_MAX;
  sample.limit = 200;
  sample.payload_bytes_max = 4 << 20;
  const auto read = [&](const query::Resume& resume) -> Task<Reply<SuggestedColumns>> {
    const auto newest =
        co_await request.broker().admin().resources().messages(request.tenant, sample, resume);
    if (!newest) co_return newest.error();
    const auto lake = Lake::of(request);
    if (!lake) co_return lake.error();
    if (const auto error = check_takes_columns(*lake, queue)) co_return *error;
    const VersionedColumns stored = stored_columns(*lake, queue, committed_or_empty(*lake, queue));
    const ColumnCandidates candidates = candidates_of(request, *lake, *newest);
    const Suggestion found = suggest(stored.columns, candidates.columns);
    const std::string current = shown_columns(stored.columns), added = shown_columns(found.columns);
    const SuggestedColumns out{to_valid_utf8(queue),      *stored.version, {wire::raw(current)},
                               {wire::raw(added)},        found.at_limit,  candidates.sampled,
                               candidates.unknown_schemas};
    co_return out;
  };
  co_return co_await api::read_in_turn<SuggestedColumns>(request, read);
}

// Returns the queue's unacknowledged records of this kind, and adds the write that acknowledges them.
std::uint64_t acknowledge_count(const Lake& lake, const std::string& queue, sink::Loss kind,
                                std::vector<machine::KvOp>& ops) {
  const std::string& sink_name = lake.settings().sink;
  const std::string total_key = sink::loss_total_key(sink_name, queue, kind);
  const std::string acknowledged_key = sink::loss_acknowledged_key(sink_name, queue, kind);
  const auto total = lake.find(total_key);
  if (!total) return 0;
  sink::LossCounts counts;
  counts.add(total_key, total->value);
  if (const auto row = lake.find(acknowledged_key)) counts.add(acknowledged_key, row->value);
  const std::uint64_t records = counts.unacknowledged()[queue];
  if (records > 0) ops.push_back(sink::kv_put(acknowledged_key, total->value, std::nullopt));
  return records;
}

struct AcknowledgedLoss {
  std::string queue;
  std::uint64_t records_lost, records_skipped;
  bool loss_unknown = false;
};
BOOST_DESCRIBE_STRUCT(AcknowledgedLoss, (), (queue, records_lost, records_skipped, loss_unknown))

// Acknowledges only what it has read, so a loss that the sink finds meanwhile stays.
Task<Reply<AcknowledgedLoss>> acknowledge_loss(Request& request) {
  const auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  machine::KvCommand command;
  AcknowledgedLoss out{to_valid_utf8(queue),
                       acknowledge_count(*lake, queue, sink::Loss::removed, command.ops),
                       acknowledge_count(*lake, queue, sink::Loss::skipped, command.ops)};
  const std::string unknown_key = sink::unknown_loss_key(lake->settings().sink, queue);
  const auto unknown = lake->find(unknown_key);
  if (unknown) command.ops.push_back(sink::kv_delete(unknown_key, unknown->version));
  if (command.ops.empty()) co_return out;
  if (auto rejection = request.check_policy({})) co_return *rejection;
  const auto outcome = co_await write_documents(request, std::move(command));
  if (!outcome) co_return outcome.error();
  out.loss_unknown = unknown && !outcome->ops.empty() && outcome->ops.back().applied;
  co_return out;
}

struct LakeContinuation {
  std::string queue;
};
BOOST_DESCRIBE_STRUCT(LakeContinuation, (), (queue))

struct ContinuationQuery {
  bool accept_loss = false;
  static constexpr std::array kFields{
      field("accept_loss", "Go on even if the log has records that the lake lacks, and count them as lost.")};
};
BOOST_DESCRIBE_STRUCT(ContinuationQuery, (), (accept_loss))

// The request expires, so that a backup cannot carry it to a later restore.
Task<Reply<LakeContinuation>> request_continuation(Request& request, api::Query<ContinuationQuery> in) {
  constexpr std::int64_t kRequestSeconds = 300;
  const auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  const auto error = lake->pointer(queue).value_or(std::nullopt) ? std::nullopt : check_mirrors(*lake, queue);
  if (error) co_return *error;
  if (auto rejection = request.check_policy({})) co_return *rejection;
  // A sink that waits for this row holds retention back. There is one row for each mirrored queue.
  const std::string document = sink::encode(sink::ContinueRequest{.accept_loss = in.accept_loss});
  machine::KvCommand put{
      .ops = {sink::kv_put(sink::continue_key(lake->settings().sink, queue), document, kRequestSeconds)},
      .by_broker = true};
  const auto outcome = co_await write_documents(request, std::move(put));
  if (!outcome) co_return outcome.error();
  co_return LakeContinuation{to_valid_utf8(queue)};
}

struct SignatureQuery {
  std::string bucket, key, partition, signature;
  std::int64_t before = 0;
  static constexpr std::array kFields{
      field("key", "Of the erasure's record. The other parameters are its bucket and its fields.")};
};
BOOST_DESCRIBE_STRUCT(SignatureQuery, (), (bucket, key, partition, signature, before))
BOOST_DEFINE_FIXED_ENUM_CLASS(SignatureVerdict, std::uint8_t, genuine, forged, unknown)
struct SignatureCheck {
  SignatureVerdict verdict;
  static constexpr std::array kFields{field(
      "verdict", "Unknown for the lake of another broker, and for a record that is older than the secret.")};
};
BOOST_DESCRIBE_STRUCT(SignatureCheck, (), (verdict))

// It works without a running sink, because a restore from the lake does.
Reply<SignatureCheck> check_signature(Request& request, api::Query<SignatureQuery> in) {
  const auto row = find_document(request, std::string(machine::kErasureSyncKey));
  const auto known = wire::from_json<sink::ErasureSyncDocument>(row ? row->value : "", "the row");
  if (!known) return SignatureCheck{SignatureVerdict::unknown};
  const sink::ErasureRecord record{request.param("queue"), in.partition, in.before};
  if (auth::secrets_equal(in.signature, sink::erasure_signature(record, known->secret)))
    return SignatureCheck{SignatureVerdict::genuine};
  const bool is_own = known->bucket == in.bucket && in.key.starts_with(known->folder) &&
                      known->signed_from > 0 && in.before >= known->signed_from;
  return SignatureCheck{is_own ? SignatureVerdict::forged : SignatureVerdict::unknown};
}

}  // namespace

// The routes are consistent, so that no node shows an older commit than another did.
std::vector<api::Route> queue_routes() {
  using enum http::Method;
  using enum api::Cost;
  constexpr std::string_view kNoSink = "The tenant has no sink, or the sink does not mirror the queue.";
  return {
      route<list_windows>(get, "/api/v1/lake/queues/:queue/windows", api::kRead, api::kMessagesInPath,
                          bounded)
          .consistent()
          .describe("listLakeWindows", "List a queue's committed windows", "Returns the newest first.")
          .responds(404, kNoSink),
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
                    "Takes the whole list. A column is recognized by its pointer, or else by its name.")
          .example(R"({"columns":[{"name":"total","pointer":"/order/total","type":"long"}]})", {})
          .responds(404, kNoSink)
          .responds(409,
                    "A change is not allowed, the version is stale, or the sink does not write Parquet."),
      route<request_continuation>(post, "/api/v1/lake/queues/:queue/continue", api::kAdminister,
                                  kManagesQueue, scan)
          .consistent()
          .describe(
              "continueLake", "Continue a lake after restoring an older backup",
              "If the bucket is ahead, or lacks the last window, the queue's owner goes on within seconds. "
              "If it refuses, the queue's `lastError` says why.")
          .responds(404, kNoSink),
      route<check_signature>(get, "/api/v1/lake/queues/:queue/signature", api::kRead, api::kMessagesInPath,
                             bounded)
          .consistent()
          .describe("checkErasureSignature", "Check the signature of an erasure's record in a bucket",
                    "The secret never leaves the broker, so `queenctl lake restore` asks here."),
      route<acknowledge_loss>(del, "/api/v1/lake/queues/:queue/loss", api::kAdminister, kManagesQueue,
                              bounded)
          .consistent()
          .describe("acknowledgeLakeLoss", "Acknowledge the records that never reached the lake",
                    "Returns what this request has acknowledged.")
          .responds(404, kNoSink),
  };
}

}  // namespace queen::catalog
