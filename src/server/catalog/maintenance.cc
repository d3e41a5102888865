// The routes that ask for maintenance of a table (docs/guides/lake-maintenance.md). Each changes the queue's
// TablePolicy, which its owner polls.
#include <fmt/format.h>

#include "api/remnants.h"
#include "catalog/lake.h"
#include "latest_format/documents.h"
#include "query/state/state_reads.h"
#include "sink_format/live_files.h"
#include "sink_runtime/io/calls.h"

namespace queen::catalog {
namespace {

constexpr std::int64_t kTableRetentionSecondsMax = 100LL * 365 * 86'400;

struct TableRetention {
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{
      field("retention_seconds", "How long the table keeps a record; 0 keeps it for ever.")
          .range(0, kTableRetentionSecondsMax)
          .in_seconds()
          .required()};
  std::uint32_t retention_seconds = 0;
};
BOOST_DESCRIBE_STRUCT(TableRetention, (), (retention_seconds))

struct LakeTablePolicy {
  std::string queue;
  std::uint32_t retention_seconds;
};
BOOST_DESCRIBE_STRUCT(LakeTablePolicy, (), (queue, retention_seconds))

// `change` gets the queue's policy and the current log time.
using PolicyChange = std::function<void(sink::TablePolicy& policy, std::int64_t now_us)>;
enum class Drops : bool { no, yes };

Task<Reply<LakeTablePolicy>> change_policy(Request& request, PolicyChange change, Drops drop = Drops::no) {
  const auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  const QueueInLog log = find_in_log(request, queue);
  if (auto error = check_maintenance(*lake)) co_return *error;
  if (auto error = check_has_lake(request, *lake, queue, log)) co_return *error;
  const bool drops = drop == Drops::yes;
  if (drops && log.exists)
    co_return RequestError{ErrorCode::table_conflict,
                           "the queue exists; delete it before dropping its table"};

  const std::string key = sink::table_policy_key(queue);
  const auto row = lake->find(key);
  auto policy = sink::parse_table_policy(row ? row->value : "{}").value_or(sink::TablePolicy());
  policy.queue = queue;
  change(policy, log.now_us);
  machine::KvCommand command{
      {sink::kv_put_required(key, encode(policy), std::nullopt, row ? row->version : 0)}};
  if (drops) {
    command.ops.push_back(sink::kv_delete(sink::columns_key(queue), std::nullopt));
    command.ops.push_back(sink::kv_delete(latest::request_key(queue), std::nullopt));
  }
  if (auto rejection = request.check_policy({})) co_return *rejection;
  request.set_timeout_ms(request.settings().stmt_timeout_ms);
  const auto outcome = co_await request.submit(std::move(command));
  if (!outcome) co_return outcome.error();
  if (outcome->failed_index)
    co_return RequestError{ErrorCode::table_conflict,
                           "another request has changed the table's policy; retry"};

  if (drops) {
    const machine::RemnantReleaseCommand release{.queue = queue, .dropped_before = policy.drop_before};
    const auto released = co_await api::release_remnants(request, release);
    if (!released) co_return released.error();
  }
  co_return LakeTablePolicy{queue, policy.retention_seconds};
}

Task<Reply<LakeTablePolicy>> set_table_retention(Request& request, api::Body<TableRetention> in) {
  return change_policy(
      request, [seconds = in.retention_seconds](auto& policy, auto) { policy.retention_seconds = seconds; });
}

struct TableRetentionQuery {
  static constexpr std::array kFields{field("retention_seconds", "The retention to count for.")
                                          .range(0, kTableRetentionSecondsMax)
                                          .in_seconds()};
  std::uint32_t retention_seconds = 0;
};
BOOST_DESCRIBE_STRUCT(TableRetentionQuery, (), (retention_seconds))

struct TableRetentionPreview {
  std::uint32_t stored_seconds = 0;
  std::uint64_t rows = 0, removes_rows = 0, removes_bytes = 0;
  static constexpr std::array kFields{field("stored_seconds", "The table's present retention."),
                                      field("removes_rows", "Those in the files that would expire now.")};
};
BOOST_DESCRIBE_STRUCT(TableRetentionPreview, (), (stored_seconds, rows, removes_rows, removes_bytes))

Result<std::string> unconverted(const std::string& /*key*/, Bytes object, std::uint64_t /*bytes_max*/) {
  return object;
}

// Returns the object at `key`, or nullopt if it is missing. Continues on an admin thread.
Task<RequestResult<std::optional<Bytes>>> download_list(Request& request, std::string key,
                                                        std::int64_t generation) {
  auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  ObjectReader::Read read{nullptr, {std::move(key)}, generation, unconverted};
  const auto objects = co_await std::move(*lake).download(std::move(read));
  if (!objects) co_return objects.error();
  if (const auto turn = co_await request.scan(); !turn) co_return turn.error();

  const ObjectReader::Object& object = objects->front();
  if (object) co_return std::optional<Bytes>(**object);
  if (object.error().code == Errc::not_found) co_return std::optional<Bytes>();
  co_return RequestError{ErrorCode::lake_unavailable, object.error().what};
}

// Returns the queue's commit pointer, and the retention of its table. The pointer's keys are
// followed with the sink's credentials, so they must be the queue's own.
RequestResult<std::pair<CommitPointer, std::uint32_t>> table_state(const Request& request) {
  const auto lake = Lake::of(request);
  if (!lake) return lake.error();
  const std::string& queue = request.param("queue");
  const auto found = lake->pointer(queue);
  if (!found) return RequestError{ErrorCode::lake_unavailable, found.error().what};
  const CommitPointer pointer = found->value_or(CommitPointer());

  const sink::Committed& head = pointer.committed;
  const std::string own = sink::manifest_key(lake->path(queue), head.k);
  if ((head.k > 0 && !head.manifest.ends_with(own.substr(lake->settings().prefix.size()))) ||
      (!head.inventory.empty() && !sink::is_data_key_of(own, head.inventory)))
    return RequestError{ErrorCode::lake_unavailable, "the commit pointer is not of this queue"};

  const auto row = lake->find(sink::table_policy_key(queue));
  const auto policy = sink::parse_table_policy(row ? row->value : "{}").value_or(sink::TablePolicy());
  return std::pair(pointer, policy.retention_seconds);
}

Task<Reply<TableRetentionPreview>> preview_table_retention(Request& request,
                                                           api::Query<TableRetentionQuery> in) {
  constexpr int kListObjectsMax = 1'000;
  const auto state = table_state(request);
  if (!state) co_return state.error();
  const CommitPointer& pointer = state->first;
  const std::int64_t cutoff_us = in.retention_seconds > 0
                                     ? request.context->clock.wall_us() - in.retention_seconds * kSecondUs
                                     : INT64_MIN;

  TableRetentionPreview out{.stored_seconds = state->second};
  sink::LiveFiles files(pointer.committed);
  for (int objects = 0; !files.done(); ++objects) {
    if (objects == kListObjectsMax)
      co_return RequestError{ErrorCode::lake_unavailable,
                             fmt::format("the list of the table's files has over {} parts; retry once "
                                         "maintenance has caught up",
                                         kListObjectsMax)};
    const auto content = co_await download_list(request, files.next_key(), pointer.created_us);
    if (!content) co_return content.error();
    const auto page = files.read(*content);
    if (!page) co_return RequestError{ErrorCode::lake_unavailable, to_valid_utf8(page.error().what)};

    for (const sink::LiveFile& file : page->files) {
      out.rows += file.object.records;
      if (file.max_ts >= cutoff_us) continue;
      out.removes_rows += file.object.records;
      out.removes_bytes += file.object.bytes;
    }
  }
  co_return out;
}

Task<Reply<LakeTablePolicy>> compact_table(Request& request) {
  return change_policy(request, [](auto& policy, auto now_us) { policy.compact_before = now_us; });
}

Task<Reply<LakeTablePolicy>> repair_table(Request& request) {
  return change_policy(request, [](auto& policy, auto now_us) { policy.repair_at = now_us; });
}

Task<Reply<LakeTablePolicy>> drop_lake_table(Request& request) {
  const auto drop = [](sink::TablePolicy& policy, std::int64_t now_us) {
    policy.drop_before = now_us;
    policy.retention_seconds = 0;
  };
  return change_policy(request, drop, Drops::yes);
}

struct LakeWaitEnded {
  std::string_view queue;
  std::uint64_t given_up = 0;
  static constexpr std::array kFields{
      field("given_up", "At most this many messages will not reach the lake.")};
};
BOOST_DESCRIBE_STRUCT(LakeWaitEnded, (), (queue, given_up))

// It needs no sink on this node, because one that has been turned off is a reason to use it.
Task<Reply<LakeWaitEnded>> give_up_waiting(Request& request) {
  const machine::RemnantReleaseCommand release{.queue = request.param("queue"), .force = true};
  if (!is_utf8(release.queue)) co_return api::bad_request("the queue must be UTF-8");
  if (auto rejection = request.check_policy({})) co_return *rejection;
  const auto given_up = co_await api::release_remnants(request, release);
  if (!given_up) co_return given_up.error();
  co_return LakeWaitEnded{request.param("queue"), *given_up};
}

struct TableDecoding {
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{
      field("from", "The `ts` of the first rows; the table's start if absent."),
      field("to", "The rows end before this time; now if absent."),
      field("replace", "Also replace the JSON of rows that have been decoded.")};
  std::optional<Instant> from, to;
  bool replace = false;
};
BOOST_DESCRIBE_STRUCT(TableDecoding, (), (from, to, replace))

Task<Reply<LakeTablePolicy>> decode_table(Request& request, api::OptionalBody<TableDecoding> body) {
  const TableDecoding in = body.value_or(TableDecoding());
  const std::int64_t from_us = in.from.value_or(0).us, to_us = in.to.value_or(INT64_MAX).us;
  if (from_us >= to_us) co_return api::bad_request("from must be before to");
  if (const auto lake = Lake::of(request); lake && !lake->settings().decodes(request.param("queue")))
    co_return RequestError{
        ErrorCode::table_conflict,
        "the sink does not decode the queue; set QUEEN_S3_REGISTRY_URL, and list the queue in "
        "QUEEN_S3_DECODE_QUEUES if that is set"};

  const PolicyChange decode = [from_us, to_us, replace = in.replace](sink::TablePolicy& policy,
                                                                     std::int64_t now_us) {
    policy.decode_at = std::max(now_us, policy.decode_at + 1);
    policy.decode_from = from_us;
    policy.decode_to = std::min(to_us, now_us + 1);
    policy.decode_replaces = replace;
  };
  co_return co_await change_policy(request, decode);
}

}  // namespace

QueueInLog find_in_log(const Request& request, const std::string& queue) {
  const broker::ChangedEntry entry{.queue = queue, .since_us = std::nullopt, .after = "", .limit = 1};
  const auto log = request.broker().queries().changed(request.tenant, {&entry, 1});
  return {.exists = log.entries[0].error != query::EntryError::no_such_queue, .now_us = log.safe_time_us};
}

// Only queues that exist, are named in the settings or have a lake get a policy, which bounds their number.
std::optional<RequestError> check_has_lake(Request& request, const Lake& lake, const std::string& queue,
                                           const QueueInLog& log) {
  const sink::UnitSettings& settings = lake.settings();
  if (settings.all_queues ? log.exists || api::messages_awaiting_lake(request, queue) > 0 ||
                                lake.pointer(queue).value_or(std::nullopt).has_value()
                          : std::ranges::count(settings.queues, queue) > 0)
    return std::nullopt;
  return RequestError{ErrorCode::queue_not_mirrored,
                      fmt::format("the sink does not mirror the queue {}; see GET /api/v1/lake",
                                  request::quoted_excerpt(to_valid_utf8(queue)))};
}

std::optional<RequestError> check_maintenance(const Lake& lake) {
  if (lake.settings().maintenance) return std::nullopt;
  return RequestError{ErrorCode::lake_not_maintained,
                      "the sink's maintenance is off; set QUEEN_S3_MAINTENANCE=true, or maintenance in a "
                      "tenant's sink"};
}

std::vector<api::Route> maintenance_routes() {
  using enum http::Method;
  using enum api::Cost;
  constexpr std::string_view kNoSink = "The tenant has no sink, or the sink does not mirror the queue.";
  constexpr std::string_view kOff = "The sink's maintenance is off.";
  return {
      route<set_table_retention>(put, "/api/v1/lake/queues/:queue/retention", api::kAdminister, kManagesQueue,
                                 bounded)
          .consistent()
          .describe("setLakeRetention", "Set how long a table keeps records",
                    "Whole files expire, in the background.")
          .example(R"({"retentionSeconds":31536000})", {})
          .responds(404, kNoSink)
          .responds(409, kOff),
      route<preview_table_retention>(get, "/api/v1/lake/queues/:queue/retention", api::kRead,
                                     api::in_path(api::Action::read), bounded)
          .consistent()
          .describe("previewLakeRetention", "Count what a table's retention would remove",
                    "Nothing is changed.")
          .responds(404, "The tenant has no sink."),
      route<compact_table>(post, "/api/v1/lake/queues/:queue/compact", api::kAdminister, kManagesQueue,
                           bounded)
          .consistent()
          .describe("compactLakeTable", "Compact a table now",
                    "Merges the files of the current hour or day too, and fills columns without a limit, in "
                    "the background.")
          .responds(404, kNoSink)
          .responds(409, kOff),
      route<decode_table>(post, "/api/v1/lake/queues/:queue/decode", api::kAdminister, kManagesQueue, bounded)
          .consistent()
          .describe("decodeLakeTable", "Decode the binary values of a table again",
                    "Fills `payload` and the typed columns from `_value`, in the background. It replaces an "
                    "earlier request that is not finished.")
          .example(R"({"from":"2031-04-05T00:00:00Z"})", {})
          .responds(404, kNoSink)
          .responds(409, "The sink does not decode the queue, or its maintenance is off."),
      route<repair_table>(post, "/api/v1/lake/queues/:queue/repair", api::kAdminister, kManagesQueue, bounded)
          .consistent()
          .describe(
              "repairLakeTable", "Remove missing files from a table",
              "Looks for every file in the bucket, in the background, and gives up those that are not there.")
          .responds(404, kNoSink)
          .responds(409, kOff),
      route<give_up_waiting>(post, "/api/v1/lake/queues/:queue/give-up", api::kAdminister, kManagesQueue,
                             bounded)
          .consistent()
          .describe("giveUpLakeWait", "Stop keeping removed messages for the lake",
                    "Frees the messages that a deletion or `maxWaitTimeSeconds` has removed from a queue of "
                    "this name, and that "
                    "wait for a sink. The lake records them as lost. The queue's present messages stay."),
      route<drop_lake_table>(del, "/api/v1/lake/queues/:queue/table", api::kAdminister, kManagesQueue,
                             bounded)
          .consistent()
          .describe("dropLakeTable", "Drop the table of a deleted queue",
                    "Its files are deleted after the grace period.")
          .responds(404, kNoSink)
          .responds(409, "The queue exists, or the sink's maintenance is off."),
  };
}

}  // namespace queen::catalog
