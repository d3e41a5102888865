// The routes of a queue's table of latest rows (docs/reference/lake.md). They write only the request, which
// the queue's owner polls; the owner alone writes the pointer.
#include "catalog/latest.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>

#include "base/invariant.h"
#include "iceberg/file_names.h"
#include "json/pointer.h"
#include "query/state/erasure_reads.h"
#include "query/state/state_reads.h"
#include "sink_runtime/io/calls.h"

namespace queen::catalog {
namespace {

using latest::KeyKind;
using sink::LatestPhase;

constexpr std::size_t kKeyPointerBytesMax = 1024;
constexpr std::string_view kBeingBuilt = "the table is being built from the history table";

std::string quoted_name(const std::string& name) {
  return request::quoted_excerpt(to_valid_utf8(name));
}

RequestError no_latest_table(const LatestRows& rows) {
  return {ErrorCode::queue_not_mirrored,
          fmt::format("the queue {} has no latest table{}; turn it on with `queenctl lake latest QUEUE --key "
                      "KEY`, or PUT /api/v1/lake/queues/:queue/latest",
                      quoted_name(rows.queue), rows.is_turned_off() ? ", because it was turned off" : "")};
}

LatestKey key_of(const latest::Request& request) {
  if (request.key == KeyKind::pointers) return request.pointers;
  if (request.key == KeyKind::partition) return NamedKey::partition;
  return request.key == KeyKind::key ? NamedKey::key : NamedKey::source;
}

void set_key(latest::Request& request, const LatestKey& key) {
  request.pointers.clear();
  if (const auto* pointers = std::get_if<std::vector<std::string>>(&key)) {
    request.key = KeyKind::pointers;
    request.pointers = *pointers;
  } else if (std::get<NamedKey>(key) == NamedKey::partition) {
    request.key = KeyKind::partition;
  } else {
    request.key = std::get<NamedKey>(key) == NamedKey::key ? KeyKind::key : KeyKind::source;
  }
}

// Adds what the owner cannot know, or does not know yet. It polls the request, so its report may still be
// about the table before the last one.
LatestReport current_report(const Request& request, const Lake& lake, const LatestRows& rows,
                            const std::optional<LatestReport>& reported) {
  LatestReport report = reported.value_or(LatestReport{.interval_us = lake.settings().max_window_us});
  const auto changed_to = [&report](LatestPhase phase, std::string_view reason) {
    report.phase = phase;
    report.reason = reason;
    return report;
  };
  if (const auto refusal = check_maintenance(lake)) {
    report.healthy = false;
    return changed_to(LatestPhase::refused, refusal->error);
  }

  // The owner commits the first snapshot a moment before it reports that.
  const bool is_published = rows.pointer && !rows.pointer->table.empty();
  if (is_published && report.healthy && report.phase == LatestPhase::building)
    report = changed_to(LatestPhase::current, "");
  if (reported && report.phase != LatestPhase::current) return report;

  if (!is_published && !lake.pointer(rows.queue).value_or(std::nullopt))
    return changed_to(LatestPhase::building, "the lake has no message of the queue yet");
  if (!is_published) return changed_to(LatestPhase::building, kBeingBuilt);
  if (rows.pointer->definition.requested_at < rows.request_or_default().requested_at)
    return changed_to(LatestPhase::waiting, kBeingBuilt);
  if (!find_in_log(request, rows.queue).exists)
    return changed_to(LatestPhase::stopped, "the queue has been deleted");
  return reported ? report : changed_to(LatestPhase::waiting, "no node has reported on the table");
}

Task<Reply<LakeLatest>> respond_with_table(Request& request, const Lake& lake, LatestRows rows) {
  const auto report = co_await gather_latest_report(request, rows.queue);
  if (!report) co_return report.error();

  // The pointer is read after the report, so that it is not older.
  rows.pointer = LatestRows::of(lake, rows.queue).pointer;
  auto table = describe_latest(request, lake, rows, *report);
  if (!table) co_return no_latest_table(rows);
  co_return *std::move(table);
}

Task<Reply<LakeLatest>> show_latest(Request& request) {
  const auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  co_return co_await respond_with_table(request, *lake, LatestRows::of(*lake, request.param("queue")));
}

// A deleted queue has no task until its table's policy is written (sink::maintained_queues()).
std::vector<machine::KvOp> request_writes(const Lake& lake, const LatestRows& rows,
                                          const latest::Request& wanted, const QueueInLog& log) {
  INVARIANT(wanted.queue == rows.queue, "a request is stored under the key of another queue");
  std::vector<machine::KvOp> ops{sink::kv_put_required(
      latest::request_key(rows.queue), latest::encode(wanted), std::nullopt, rows.request_version)};
  if (log.exists) return ops;

  const std::string key = sink::table_policy_key(rows.queue);
  const auto row = lake.find(key);
  const std::string policy = row ? row->value : encode(sink::TablePolicy{.queue = rows.queue});
  ops.push_back(sink::kv_put_required(key, policy, std::nullopt, row ? row->version : 0));
  return ops;
}

Task<std::optional<RequestError>> write_request(Request& request, std::vector<machine::KvOp> ops) {
  const auto outcome = co_await write_documents(request, {.ops = std::move(ops)});
  if (!outcome) co_return outcome.error();
  if (!outcome->failed_index) co_return std::nullopt;
  co_return RequestError{ErrorCode::table_conflict, "another request has changed the latest table; retry"};
}

std::optional<RequestError> check_pointers(const std::vector<std::string>& pointers) {
  if (pointers.empty() || pointers.size() > latest::kKeyPointersMax)
    return api::bad_request(
        fmt::format("key has {} JSON pointers; give from 1 to {}", pointers.size(), latest::kKeyPointersMax));

  std::set<std::string_view> seen;
  for (const std::string& pointer : pointers) {
    if (pointer.size() > kKeyPointerBytesMax)
      return api::bad_request(fmt::format("a JSON pointer of key has {} bytes; the limit is {}",
                                          pointer.size(), kKeyPointerBytesMax));
    if (pointer.empty() || !parse_json_pointer(pointer))
      return api::bad_request(fmt::format(
          "{} in key is not a JSON pointer to a field; begin it with a slash, as in /customer/id, "
          "and write ~ and / in a name as ~0 and ~1",
          quoted_name(pointer)));
    if (!seen.insert(pointer).second)
      return api::bad_request(fmt::format("key has {} twice; remove one", quoted_name(pointer)));
  }
  return std::nullopt;
}

std::optional<RequestError> check_sources(KeyKind key, std::span<const machine::CheckedTable> sources) {
  if (sources.size() > 1)
    return RequestError{
        ErrorCode::table_conflict,
        fmt::format("the queue has the events of several tables, such as {} and {}; give each "
                    "a queue of its own",
                    sources[0].table, sources[1].table)};
  if (key == KeyKind::source && sources.empty())
    return RequestError{ErrorCode::table_conflict,
                        "no PostgreSQL source sends a table to the queue; wait until its source runs, or set "
                        "key to \"partition\", \"key\" or a list of JSON pointers"};
  if (key != KeyKind::source && !sources.empty())
    return RequestError{
        ErrorCode::table_conflict,
        fmt::format("a source sends the table {} to the queue, so the key is that table's; set "
                    "key to \"source\"",
                    sources[0].table)};
  return std::nullopt;
}

bool has_erasures(const Request& request, const std::string& queue) {
  const query::ErasureReads erasures(request.broker().queries().state());
  bool has_any = false;
  for (const store::ErasureStage stage : store::kErasureStages)
    erasures.each(store::kErasures.prefix(stage, request.tenant, queue), [&](const auto&, const auto&) {
      has_any = true;
      return false;
    });
  return has_any;
}

// Refuses to replace the present rows by worse ones. The conditions are those of a rebuild in latest/plan.cc.
std::optional<RequestError> check_rebuild(const Request& request, const Lake& lake,
                                          const latest::Request& wanted,
                                          std::span<const machine::CheckedTable> sources) {
  const auto row = lake.find(sink::table_policy_key(wanted.queue));
  const auto policy = sink::parse_table_policy(row ? row->value : "{}").value_or(sink::TablePolicy());
  const std::int64_t needed_from = sources.empty() ? policy.drop_before : sources[0].copied_from;
  const auto history = lake.pointer(wanted.queue).value_or(std::nullopt);
  const std::int64_t expired_before = history ? history->committed.expired_before : 0;

  std::vector<std::string> risks;
  if (expired_before > needed_from)
    risks.push_back(
        fmt::format("would lose the rows whose last message is older than {}, because those have "
                    "expired from the history table",
                    iso_micros(expired_before)));
  const bool spans_partitions = wanted.key == KeyKind::key || wanted.key == KeyKind::pointers;
  if (spans_partitions && has_erasures(request, wanted.queue))
    risks.emplace_back("could bring back an older row of an erased key, from another partition");
  if (risks.empty()) return std::nullopt;

  return RequestError{
      ErrorCode::table_conflict,
      fmt::format("building the table again {}; {}accept that with --force, or \"force\":true",
                  fmt::join(risks, ", and "),
                  sources.empty() ? "" : "resync the source's table instead, or ")};
}

struct LatestOptions {
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{
      field("key", "What identifies a row. If absent, the present key, or that of a source's table.")
          .expected(R"("partition", "key", "source" or a list of JSON pointers)"),
      field("rebuild", "Build the table again from the history table."),
      field("force", "Do so even if rows would be lost, or older rows of erased keys come back.")};
  std::optional<LatestKey> key;
  bool rebuild = false, force = false;
};
BOOST_DESCRIBE_STRUCT(LatestOptions, (), (key, rebuild, force))

// Returns the request to store, which is the present one if `options` change nothing.
RequestResult<latest::Request> requested(const Request& request, const Lake& lake, const LatestRows& rows,
                                         const LatestOptions& options, std::int64_t now_us) {
  const auto sources =
      machine::checked_tables(request.broker().queries().state().rows().read(), request.tenant, rows.queue);
  const latest::Request present = rows.request_or_default();
  latest::Request wanted = present;
  wanted.enabled = true;

  if (options.key) {
    set_key(wanted, *options.key);
  } else if (!rows.is_wanted() && !sources.empty()) {
    set_key(wanted, NamedKey::source);
  } else if (!rows.is_wanted() && wanted.key == KeyKind::source) {
    return api::bad_request(
        "key is required, because no source sends a table to the queue; set it to \"partition\", \"key\" or "
        "a list of JSON pointers");
  }
  if (wanted.key == KeyKind::pointers)
    if (auto error = check_pointers(wanted.pointers)) return *std::move(error);
  if (rows.is_wanted() && wanted == present && !options.rebuild) return wanted;

  if (auto error = check_sources(wanted.key, sources)) return *std::move(error);
  if (rows.pointer && !options.force)
    if (auto error = check_rebuild(request, lake, wanted, sources)) return *std::move(error);

  // The owner begins anew only for a later time. After a restore, the pointer may have the later one.
  const std::int64_t built_for = rows.pointer ? rows.pointer->definition.requested_at : 0;
  wanted.requested_at = std::max({now_us, present.requested_at + 1, built_for + 1});
  return wanted;
}

std::optional<RequestError> check_upgraded(const Request& request) {
  return request.broker().queries().state().require_upgrade_complete("a table of latest rows");
}

Task<Reply<LakeLatest>> set_latest(Request& request, api::OptionalBody<LatestOptions> body) {
  const auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  const QueueInLog log = find_in_log(request, queue);
  if (auto error = check_maintenance(*lake)) co_return *error;
  if (auto error = check_has_lake(request, *lake, queue, log)) co_return *error;
  if (auto error = check_upgraded(request)) co_return *error;

  LatestRows rows = LatestRows::of(*lake, queue);
  const auto wanted = requested(request, *lake, rows, body.value_or(LatestOptions()), log.now_us);
  if (!wanted) co_return wanted.error();

  if (auto rejection = request.check_policy({})) co_return *rejection;
  if (rows.request != *wanted)
    if (auto error = co_await write_request(request, request_writes(*lake, rows, *wanted, log)))
      co_return *error;
  rows.request = *wanted;
  co_return co_await respond_with_table(request, *lake, std::move(rows));
}

struct TurnOffQuery {
  static constexpr std::array kFields{field("dry_run", "Change nothing.")};
  bool dry_run = false;
};
BOOST_DESCRIBE_STRUCT(TurnOffQuery, (), (dry_run))

struct LatestTurnedOff {
  static constexpr std::array kFields{field("changed", "False if it had been turned off before.")};
  std::string queue;
  bool changed = false;
};
BOOST_DESCRIBE_STRUCT(LatestTurnedOff, (), (queue, changed))

// The row stays, or a source's table would get its default again. Without maintenance it is still written, so
// that the table no longer counts as unhealthy.
Task<Reply<LatestTurnedOff>> turn_latest_off(Request& request, api::Query<TurnOffQuery> query) {
  const auto lake = Lake::of(request);
  if (!lake) co_return lake.error();
  const std::string& queue = request.param("queue");
  const QueueInLog log = find_in_log(request, queue);
  if (auto error = check_has_lake(request, *lake, queue, log)) co_return *error;
  if (auto error = check_upgraded(request)) co_return *error;

  const LatestRows rows = LatestRows::of(*lake, queue);
  latest::Request wanted = rows.request_or_default();
  wanted.enabled = false;

  if (auto rejection = request.check_policy({})) co_return *rejection;
  if (!rows.is_turned_off() && !query.dry_run)
    if (auto error = co_await write_request(request, request_writes(*lake, rows, wanted, log)))
      co_return *error;
  co_return LatestTurnedOff{.queue = to_valid_utf8(queue), .changed = !rows.is_turned_off()};
}

}  // namespace

LatestRows LatestRows::of(const Lake& lake, const std::string& queue) {
  LatestRows rows{.queue = queue};
  if (const auto row = lake.find(latest::request_key(queue))) {
    rows.request_version = row->version;
    if (auto request = latest::parse_request(row->value)) {
      rows.request = *std::move(request);
      rows.request->queue = queue;
    }
  }

  if (const auto row = lake.find(latest::pointer_key(lake.settings().sink, queue)))
    if (auto pointer = latest::parse_pointer(row->value); pointer && !pointer->is_off())
      rows.pointer = *std::move(pointer);
  return rows;
}

bool LatestRows::is_wanted() const {
  return request ? request->enabled : pointer && pointer->definition.key == KeyKind::source;
}

latest::Request LatestRows::request_or_default() const {
  return request.value_or(latest::Request{.queue = queue});
}

RequestResult<TableMetadata> find_latest_table(const Lake& lake, const LatestRows& rows) {
  if (const auto refusal = check_maintenance(lake))
    return RequestError{ErrorCode::queue_not_mirrored, "there are no latest tables while " + refusal->error};
  if (!rows.is_wanted()) return no_latest_table(rows);

  const std::string location = rows.pointer ? rows.pointer->table : "";
  const auto key = iceberg::key_of(location, lake.settings().bucket);
  if (key && is_metadata_key_in(latest::folder_key(lake.path(rows.queue)), *key))
    return TableMetadata{.location = location, .key = *key, .created_us = rows.pointer->began_at};
  return RequestError{ErrorCode::queue_not_mirrored,
                      fmt::format("the latest table of the queue {} is still being built; `queenctl lake "
                                  "latest QUEUE` says what it waits for",
                                  quoted_name(rows.queue))};
}

std::optional<LakeLatest> describe_latest(const Request& request, const Lake& lake, const LatestRows& rows,
                                          const std::optional<LatestReport>& report) {
  // Until a source's default table has a pointer, only the owner knows of it.
  const bool is_only_reported = report && report->phase != LatestPhase::current && !rows.request;
  if (!rows.is_wanted() && !is_only_reported) return std::nullopt;

  const LatestReport current = current_report(request, lake, rows, report);
  LakeLatest out{.phase = current.phase,
                 .healthy = current.healthy,
                 .key = key_of(rows.request_or_default()),
                 .interval_seconds = seconds_of(current.interval_us)};
  if (!current.reason.empty()) out.reason = current.reason;

  const auto table = find_latest_table(lake, rows);
  if (!table) return out;

  // While no message arrives, the table is complete through a later time without a commit.
  const std::int64_t through = std::max(rows.pointer->through, current.complete_through.value_or(0));
  out.complete_through = through;
  out.lag_seconds = seconds_of(std::max<std::int64_t>(request.context->clock.wall_us() - through, 0));
  out.rows = rows.pointer->rows;
  out.files = rows.pointer->files;
  out.bytes = rows.pointer->bytes;
  out.keyless = rows.pointer->keyless;
  out.metadata = table->location;
  return out;
}

std::vector<machine::KvOp> acknowledge_latest(const Request& request, const Lake& lake,
                                              const std::string& queue) {
  const LatestRows rows = LatestRows::of(lake, queue);
  if (!rows.is_wanted()) return {};

  const QueueInLog log = find_in_log(request, queue);
  latest::Request wanted = rows.request_or_default();
  wanted.acknowledged_at = std::max(wanted.acknowledged_at, log.now_us);
  return request_writes(lake, rows, wanted, log);
}

std::vector<api::Route> latest_routes() {
  using enum http::Method;
  using enum api::Cost;
  constexpr std::string_view kPath = "/api/v1/lake/queues/:queue/latest";
  constexpr std::string_view kNoSink = "The tenant has no sink, or the sink does not mirror the queue.";
  return {
      route<show_latest>(get, kPath, api::kRead, api::in_path(api::Action::read), bounded)
          .consistent()
          .describe("getLakeLatest", "Show a queue's table of latest rows",
                    "It is the queue's `latest` in GET /api/v1/lake.")
          .responds(404, "The tenant has no sink, or the queue has no such table."),
      route<set_latest>(put, kPath, api::kAdminister, kManagesQueue, bounded)
          .consistent()
          .describe("setLakeLatest", "Keep a table of the latest row of each key",
                    "It is built from the history table, in the background. The same key again changes "
                    "nothing.")
          .example(R"({"key":["/customer/id"]})", {})
          .responds(404, kNoSink)
          .responds(409, "Maintenance is off, the key does not suit the queue, or a rebuild needs `force`."),
      route<turn_latest_off>(del, kPath, api::kAdminister, kManagesQueue, bounded)
          .consistent()
          .describe("deleteLakeLatest", "Turn a queue's table of latest rows off",
                    "Its files are deleted after the grace period. The history table stays.")
          .responds(404, kNoSink),
  };
}

}  // namespace queen::catalog
