// The routes under /api/v1/lake/queues: windows, lost records and the signatures of erasures
// (docs/reference/lake.md).
#include "auth/bearer.h"
#include "catalog/lake.h"
#include "catalog/latest.h"
#include "machine/model/erasures.h"
#include "sink_format/erasure_record.h"
#include "sink_format/manifest.h"
#include "sink_runtime/io/calls.h"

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
  Omitted<bool> latest{};
  static constexpr std::array kFields{
      field("latest", "True if the queue has a latest table, which now accepts any missing messages.")};
};
BOOST_DESCRIBE_STRUCT(AcknowledgedLoss, (), (queue, records_lost, records_skipped, loss_unknown, latest))

// Acknowledges only what it has read, so a loss that the sink finds meanwhile stays.
Task<Reply<AcknowledgedLoss>> acknowledge_loss(Request& request) {
  const auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  machine::KvCommand command{.ops = acknowledge_latest(request, *lake, queue)};
  const bool has_latest_table = !command.ops.empty();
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
  if (outcome->failed_index)
    co_return RequestError{ErrorCode::table_conflict, "another request has changed the latest table; retry"};
  if (has_latest_table) out.latest = true;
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

Task<RequestResult<machine::KvOutcome>> write_documents(Request& request, machine::KvCommand command) {
  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  return request.submit(std::move(command));
}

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
