// Consumer groups: their lag and positions, seeks, subscriptions and deletion.
#include "query/groups.h"

#include <set>

#include "api/connector_hooks.h"
#include "api/routes/filter_fields.h"
#include "api/visibility.h"
#include "base/time_units.h"
#include "query/filter/filter.h"
#include "query/state/state_reads.h"

namespace queen::api::group_routes {
namespace {

std::optional<std::string> lease_text(const query::GroupCursor& cursor) {
  return cursor.lease_id ? std::optional(cursor.lease_id->str()) : std::nullopt;
}

RowPlace place_of(const query::GroupCursor& cursor) {
  return {cursor.queue, cursor.partition, cursor.group};
}

constexpr std::int64_t kLaggingSeconds = 300;

bool conflates(const query::GroupOnQueue& group) {
  return group.registration && group.registration->conflation;
}

store::GroupKind kind_of(const query::GroupOnQueue& group) {
  return group.registration ? group.registration->kind : store::GroupKind::queen;
}

FilterFields filter_of(const query::GroupOnQueue& group) {
  return group.registration ? FilterFields::of(group.registration->filter) : FilterFields();
}

struct ConsumerGroup {
  std::string_view name;
  std::array<std::string_view, 1> topics;
  std::string_view queue_name = topics[0];
  std::uint64_t members, partition_cursors = members, partitions_with_lag, total_lag;
  std::int64_t max_time_lag;
  std::string_view state, storage = "segments";
  store::GroupKind kind;
  std::optional<std::string_view> subscription_mode{};
  std::optional<Instant> subscription_timestamp{}, subscription_created_at{};
  bool conflation;
  FilterFields filter;
  Omitted<query::Limit> limited_by;
  static constexpr std::array kFields{
      field("filter").flatten(),
      field("limited_by", "A limit that some of its messages wait for."),
      field("max_time_lag", "The age in seconds of the oldest message that it has not consumed."),
      field("state", "Lagging (by over 5 minutes), Dead (has consumed nothing) or Stable."),
      field("kind", "`kafka` for a Kafka consumer group, and `share` for a Kafka share group."),
      field("subscription_mode", "Where it starts in a partition that it has not read; null in queue mode.")};
};
BOOST_DESCRIBE_STRUCT(ConsumerGroup, (),
                      (name, topics, queue_name, members, partition_cursors, partitions_with_lag, total_lag,
                       max_time_lag, state, storage, kind, subscription_mode, subscription_timestamp,
                       subscription_created_at, conflation, filter, limited_by))

ConsumerGroup summarize(const query::GroupOnQueue& group) {
  ConsumerGroup out{.name = group.group,
                    .topics = {group.queue},
                    .members = group.partitions,
                    .partitions_with_lag = group.partitions_behind,
                    .total_lag = group.lag,
                    .max_time_lag = group.lag_us_max / kSecondUs,
                    .state = group.consumed ? "Stable" : "Dead",
                    .kind = kind_of(group),
                    .conflation = conflates(group),
                    .filter = filter_of(group),
                    .limited_by = group.limit};
  if (out.max_time_lag > kLaggingSeconds) out.state = "Lagging";
  if (!group.registration || group.group == machine::kQueueMode) return out;
  const store::GroupRow& row = *group.registration;
  out.subscription_created_at = row.registered_at;
  if (row.mode == store::GroupMode::from_now) {
    out.subscription_mode = "new";
    out.subscription_timestamp = row.registered_at;
  } else if (row.mode == store::GroupMode::timestamp) {
    out.subscription_mode = "timestamp";
    out.subscription_timestamp = row.subscription_ts.value_or(row.registered_at);
  } else {
    out.subscription_mode = "all";
    out.subscription_timestamp = 0;
  }
  return out;
}

Reply<std::vector<ConsumerGroup>> list_groups(Request& request) {
  const auto groups = visible_rows(request, request.broker().admin().groups().all(request.tenant),
                                   [](const auto& one) { return RowPlace{one.queue, {}, one.group}; });
  std::vector<ConsumerGroup> out;
  std::ranges::transform(groups, std::back_inserter(out), summarize);
  return out;
}

struct GroupPartition {
  std::string_view partition;
  std::optional<std::string> worker_id;
  wire::Null last_consumed_at;
  std::uint64_t total_consumed, offset_lag;
  std::int64_t time_lag_seconds;
  Omitted<query::Limit> limited_by;
  bool lease_active = worker_id.has_value();
};
BOOST_DESCRIBE_STRUCT(GroupPartition, (),
                      (partition, worker_id, last_consumed_at, total_consumed, offset_lag, time_lag_seconds,
                       lease_active, limited_by))
struct GroupQueue {
  bool conflation;
  store::GroupKind kind;
  FilterFields filter;
  std::vector<GroupPartition> partitions{};
  static constexpr std::array kFields{field("filter").flatten()};
};
BOOST_DESCRIBE_STRUCT(GroupQueue, (), (conflation, kind, filter, partitions))
using GroupByQueue = std::vector<std::pair<std::string_view, GroupQueue>>;

Reply<GroupByQueue> get_group(Request& request) {
  auto queues = request.broker().admin().groups().one(request.tenant, request.param("group"));
  for (auto& queue : queues) queue.cursors = visible_rows(request, std::move(queue.cursors), place_of);
  std::erase_if(queues, [visible = visible_to(request)](const auto& one) {
    return one.cursors.empty() && !visible({one.queue, {}, one.group});
  });
  if (queues.empty()) return not_found("Consumer group not found");
  GroupByQueue out;
  for (const query::GroupOnQueue& queue : queues) {
    auto& partitions =
        out.emplace_back(queue.queue, GroupQueue{conflates(queue), kind_of(queue), filter_of(queue)})
            .second.partitions;
    for (const query::GroupCursor& at : queue.cursors)
      partitions.push_back(
          {at.partition, lease_text(at), {}, at.total_consumed, at.lag, at.lag_us / kSecondUs, at.limit});
  }
  return out;
}

struct LaggingQuery {
  std::int64_t min_lag_seconds = 3600;
  static constexpr std::int64_t kMax = INT64_MAX / kSecondUs;
  static constexpr std::array kFields{
      field("min_lag_seconds", "Exclusive, so -1 selects any lag.").range(-1, kMax).in_seconds()};
};
BOOST_DESCRIBE_STRUCT(LaggingQuery, (), (min_lag_seconds))
struct Hours {
  static constexpr std::string_view kSchema = R"("type":"number")";
  void write(JsonWriter& out) const { out.raw(fmt::format("{:.1f}", static_cast<double>(us) / kHourUs)); }
  std::int64_t us;
};
struct LaggingCursor {
  std::string_view consumer_group, queue_name, partition_name;
  Uuid partition_id;
  std::optional<std::string> worker_id;
  store::GroupKind kind;
  std::uint64_t offset_lag;
  std::int64_t time_lag_seconds;
  Hours lag_hours;
  wire::InstantMs oldest_unconsumed_at;
  Omitted<query::Limit> limited_by;
  wire::Null last_consumed_at{};
  static constexpr bool kSnakeCase = true;
};
BOOST_DESCRIBE_STRUCT(LaggingCursor, (),
                      (consumer_group, queue_name, partition_name, partition_id, worker_id, kind, offset_lag,
                       time_lag_seconds, lag_hours, oldest_unconsumed_at, last_consumed_at, limited_by))

Reply<std::vector<LaggingCursor>> lagging(Request& request, Query<LaggingQuery> in) {
  auto all = request.broker().admin().groups().lagging(request.tenant, in.min_lag_seconds * kSecondUs);
  all = visible_rows(request, std::move(all), place_of);
  std::vector<LaggingCursor> out;
  out.reserve(all.size());
  for (const query::GroupCursor& at : all)
    out.push_back({at.group, at.queue, at.partition, at.partition_id, lease_text(at), at.kind, at.lag,
                   at.lag_us / kSecondUs, Hours{at.lag_us}, at.oldest_us, at.limit});
  return out;
}

struct PositionEntry {
  std::string queue, partition;
  static constexpr std::string_view kNoun = "an entry";
  static constexpr std::array kFields{field("queue").required().non_empty()};
};
BOOST_DESCRIBE_STRUCT(PositionEntry, (), (queue, partition))
struct PositionsRequest {
  std::string consumer_group;
  std::optional<std::vector<PositionEntry>> entries;
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
  static constexpr std::array kFields{field("consumer_group").required().non_empty(),
                                      field("entries", "By default, all positions.").range(0, 65'536)};
};
BOOST_DESCRIBE_STRUCT(PositionsRequest, (), (consumer_group, entries))
struct GroupPosition {
  std::string_view queue, partition;
  std::optional<std::uint64_t> offset;
  Omitted<std::string_view> metadata{};
};
BOOST_DESCRIBE_STRUCT(GroupPosition, (), (queue, partition, offset, metadata))
struct Positions {
  std::string_view consumer_group;
  std::vector<GroupPosition> entries{};
};
BOOST_DESCRIBE_STRUCT(Positions, (), (consumer_group, entries))

Task<Reply<Positions>> positions(Request& request, Body<PositionsRequest> in) {
  const auth::Rights& rights = request.rights();
  const auto is_allowed = [&](const auto& at) {
    const auto cursor = Resource::queue(at.queue, at.partition, in.consumer_group);
    return rights.allows(any_action(request, {Action::consume, Action::read, Action::manage}, cursor),
                         cursor);
  };
  std::optional<std::vector<query::PositionRequest>> wanted;
  if (in.entries) {
    // Every repetition copies the position's metadata into the response.
    constexpr std::size_t kRepeatsMax = 1024;
    std::set<std::pair<std::string_view, std::string_view>> distinct;
    wanted.emplace();
    for (PositionEntry& entry : *in.entries) {
      if (entry.partition.empty()) entry.partition = request::kDefaultPartition;
      if (!is_allowed(entry))
        co_return *request.authorize(Action::consume,
                                     Resource::queue(entry.queue, entry.partition, in.consumer_group));
      distinct.emplace(entry.queue, entry.partition);
      wanted->push_back({entry.queue, entry.partition});
    }
    if (wanted->size() - distinct.size() > kRepeatsMax)
      co_return bad_request(
          fmt::format("entries has more than {} duplicates; name each partition once", kRepeatsMax));
  }
  request.timeout_text = kWriteTimeout;
  auto ready = co_await request.wait(request.broker().queries().barrier());
  if (ready) ready = co_await request.scan();
  if (!ready) co_return ready.error();
  const auto found = request.broker().admin().groups().positions(request.tenant, in.consumer_group, wanted);
  Positions out{in.consumer_group};
  for (const query::PositionResponse& position : found) {
    if (!is_allowed(position)) continue;
    out.entries.push_back({position.queue, position.partition, position.offset});
    if (position.offset) out.entries.back().metadata = position.metadata;
  }
  co_return out;
}

BOOST_DEFINE_ENUM_CLASS(LogEnd, earliest, latest)
struct SeekRequest {
  std::optional<wire::Deferred<bool>> to_end;
  std::optional<wire::Deferred<Instant>> timestamp;
  std::optional<LogEnd> position;
  std::optional<std::int64_t> offset;
  static constexpr std::array kFields{
      field("offset", "The next message to read; for one partition only.").range(0)};
  static constexpr ErrorCode kCode = ErrorCode::bad_request;
};
BOOST_DESCRIBE_STRUCT(SeekRequest, (), (to_end, timestamp, position, offset))
struct SeekResponse {
  bool success;
  std::string_view consumer_group, queue_name;
  std::optional<std::string_view> partition_name;
  bool seek_to_end;
  std::optional<Instant> target_timestamp;
  std::uint64_t partitions_updated;
  bool updated = partitions_updated > 0;
};
BOOST_DESCRIBE_STRUCT(SeekResponse, (),
                      (success, consumer_group, queue_name, partition_name, seek_to_end, target_timestamp,
                       partitions_updated, updated))
struct SeekError {
  bool success;
  std::string_view error;
  Omitted<std::string_view> consumer_group{}, queue_name{};
  Omitted<int> partitions_updated{};
};
BOOST_DESCRIBE_STRUCT(SeekError, (), (success, error, consumer_group, queue_name, partitions_updated))

// A consumer may move its own group.
std::optional<RequestError> authorize_move(const Request& request, const Resource& cursors) {
  return request.authorize(any_action(request, {Action::manage, Action::consume}, cursors), cursors);
}

// Sets the target of a seek whose body has `offset` or `position`. Errors: bad_request.
RequestResult<void> set_seek_position(const SeekRequest& in, machine::SeekCommand& to) {
  if (in.offset) {
    if (!to.partition || in.position || in.to_end || in.timestamp)
      return bad_request(
          "offset needs a partition, and cannot be combined with position, toEnd or timestamp");
    to.offset = in.offset;
    return {};
  }

  if (in.to_end || in.timestamp) return bad_request("position cannot be combined with toEnd or timestamp");
  if (in.position == LogEnd::earliest) to.since_us = 0;
  return {};
}

// Sets the target of any other seek. Returns false unless the body has `toEnd: true` or a valid `timestamp`.
bool set_seek_time(const SeekRequest& in, machine::SeekCommand& to) {
  if (in.to_end && in.to_end->is_true()) return true;  // a command without a target seeks to the end
  if (in.to_end && in.to_end->kind != JsonKind::boolean) return false;

  wire::InstantMs since;
  if (!in.timestamp || !since.read(*in.timestamp)) return false;
  to.since_us = since.us;
  return true;
}

Task<Reply<SeekResponse>> seek(Request& request, OptionalBody<SeekRequest> in) {
  if (auto error = request.check_path_names()) co_return *error;
  machine::SeekCommand to;
  to.group = request.param("group");
  to.queue = request.param("queue");
  to.partition = request.find_param("partition");
  if (auto refusal = authorize_move(request, Resource::queue(to.queue, to.partition, to.group)))
    co_return *refusal;

  if (in && (in->offset || in->position)) {
    if (const auto valid = set_seek_position(*in, to); !valid) co_return valid.error();
  } else if (in && !set_seek_time(*in, to)) {
    co_return json_response(400,
                            SeekError{.success = false, .error = "Must specify toEnd=true or a timestamp"});
  }

  if (auto denial = request.check_policy({.group = {{to.queue, to.group}}})) co_return *denial;
  const auto moved = co_await request.submit(to);
  if (!moved) co_return moved.error();

  const auto* missing =
      to.partition ? "Queue or partition not found" : "Queue not found or without partitions";
  if (!moved->found) co_return json_response(404, SeekError{false, missing, to.group, to.queue, 0});
  co_return SeekResponse{.success = true,
                         .consumer_group = to.group,
                         .queue_name = to.queue,
                         .partition_name = to.partition,
                         .seek_to_end = !to.since_us && !to.offset,
                         .target_timestamp = to.since_us,
                         .partitions_updated = moved->partitions};
}

struct SubscriptionRequest {
  wire::Deferred<Instant> subscription_timestamp;  // the response repeats it as sent
  std::optional<std::string> queue;
  std::optional<JsonValue> where;
  static constexpr std::array kFields{
      field("queue", "The queue whose filter `where` replaces.").non_empty(),
      field("where", "A text or a list of conditions. An empty list removes the filter.")};
};
BOOST_DESCRIBE_STRUCT(SubscriptionRequest, (), (subscription_timestamp, queue, where))
struct Subscribed {
  bool success;
  std::string_view consumer_group, new_timestamp;
  std::uint64_t rows_updated;
};
BOOST_DESCRIBE_STRUCT(Subscribed, (), (success, consumer_group, new_timestamp, rows_updated))

struct FilterReplaced {
  bool success = true;
  std::string_view consumer_group, queue;
  FilterFields filter;
  static constexpr std::array kFields{field("filter").flatten()};
};
BOOST_DESCRIBE_STRUCT(FilterReplaced, (), (success, consumer_group, queue, filter))

using SubscribeReply = Reply<Subscribed, FilterReplaced>;

bool is_of_connector(const Request& request, const std::string& queue, const std::string& group) {
  const ConnectorHooks* hooks = request.settings().connectors;
  return hooks != nullptr && std::ranges::any_of(hooks->uses(request), [&](const ConnectorUse& use) {
           return use.consumer_group == group && std::ranges::contains(use.queues, queue);
         });
}

// `in` has `where`.
Task<SubscribeReply> replace_filter(Request& request, const SubscriptionRequest& in) {
  if (!in.queue || !in.subscription_timestamp.is_null())
    co_return bad_request("where needs a queue, and cannot be combined with subscriptionTimestamp");
  machine::FilterCommand command{.queue = *in.queue, .group = request.param("group"), .filter = {}};
  if (auto refusal = authorize_move(request, Resource::queue(command.queue, Names::every(), command.group)))
    co_return *refusal;

  // The connector would set its own filter again, after messages had been skipped by this one.
  if (is_of_connector(request, command.queue, command.group))
    co_return RequestError{ErrorCode::conflict,
                           "this consumer group belongs to a connector; change sink.where in its document"};

  const JsonValue& where = in.where.value();
  if (const auto list = elements_of(where); (!list || !list->empty()) && string_of(where) != "[]") {
    const auto filter = query::Filter::parse(where);
    if (!filter) co_return filter.error();
    command.filter = filter->json();
  }

  if (auto refusal = request.broker().queries().state().require_upgrade_complete("where")) co_return *refusal;
  if (const auto stored = co_await request.submit(command); !stored) co_return stored.error();
  co_return FilterReplaced{
      .consumer_group = command.group, .queue = command.queue, .filter = FilterFields::of(command.filter)};
}

Task<SubscribeReply> subscribe(Request& request, OptionalBody<SubscriptionRequest> in) {
  if (auto error = request.check_path_names()) co_return *error;
  if (in && in->where && !in->where->is_null()) co_return co_await replace_filter(request, *in);
  if (in && in->queue)
    co_return bad_request("queue needs where; subscriptionTimestamp applies to every queue");

  const std::string text = in ? string_of(in->subscription_timestamp).value_or("") : "";
  const auto from_us = wire::InstantMs::parse(text);
  if (!from_us) co_return bad_request("subscriptionTimestamp must be a timestamp (ISO-8601)");
  const machine::SubscribeCommand command{request.param("group"), *from_us, {}};
  // Require the grant for every queue. If only the queues that the group reads were checked, a refusal would
  // tell the caller that the group reads others.
  if (auto refusal = authorize_move(request, Resource::queue(Names::every(), Names::every(), command.group)))
    co_return *refusal;
  const auto stored = co_await request.submit(command);
  if (!stored) co_return stored.error();
  co_return Subscribed{true, command.group, text, stored->rows};
}

struct DeleteQuery {
  bool delete_metadata = true;
  static constexpr std::array kFields{field("delete_metadata", "false keeps the registration.")};
};
BOOST_DESCRIBE_STRUCT(DeleteQuery, (), (delete_metadata))
struct GroupDeleted {
  bool success;
  std::string_view consumer_group;
  std::optional<std::string_view> queue_name;
  std::uint64_t deleted_partitions;
  bool metadata_deleted;
  std::span<const std::string> queues;
};
BOOST_DESCRIBE_STRUCT(GroupDeleted, (),
                      (success, consumer_group, queue_name, deleted_partitions, metadata_deleted, queues))

Task<Reply<GroupDeleted>> delete_group(Request& request, Query<DeleteQuery> in) {
  if (auto error = request.check_path_names()) co_return *error;
  const broker::GroupDeletion what{request.param("group"), request.find_param("queue"), !in.delete_metadata};
  request.timeout_text = kWriteTimeout;
  const auto deleted = co_await request.wait(request.broker().writes().delete_group(request.tenant, what));
  if (!deleted) co_return deleted.error();
  co_return GroupDeleted{true, what.group, what.queue, deleted->cursors, in.delete_metadata, deleted->queues};
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr std::string_view kSeek =
      "Moves to `position`, `timestamp` or `offset`, or without a body to the end.";
  constexpr std::string_view kDelete = "Removes its cursors and leases. Messages and dead letters remain.";
  return {
      route<list_groups>(get, "/api/v1/consumer-groups", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("listGroups", "List groups", "Returns the lag of each group on each of its queues."),
      route<lagging>(get, "/api/v1/consumer-groups/lagging", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("laggingGroups", "List lagging cursors",
                    "Returns those of all groups, the oldest first."),
      route<get_group>(get, "/api/v1/consumer-groups/:group", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("getGroup", "Get a group", "Returns its lag and lease in each partition, by queue.")
          .responds(404, "The group has no cursor."),
      route<positions>(post, "/api/v1/consumer-groups/positions", kReadOffsets, kInResults, bounded)
          .describe("positions", "Get a group's positions",
                    "Returns the next offset to read for each entry."),
      route<seek>(post, "/api/v1/consumer-groups/:group/queues/:queue/seek", kConfigure, kInInput, bounded)
          .describe("seekQueue", "Move a group in every partition of a queue", kSeek)
          .example(R"({"position":"earliest"})", {})
          .responds<SeekError>(404, "No such queue."),
      route<seek>(post, "/api/v1/consumer-groups/:group/queues/:queue/partitions/:partition/seek", kConfigure,
                  kInInput, bounded)
          .describe("seekPartition", "Move a group in one partition", kSeek)
          .responds<SeekError>(404, "No such queue or partition."),
      route<subscribe>(post, "/api/v1/consumer-groups/:group/subscription", kConfigure, kInInput, bounded)
          .describe("setSubscription", "Set where a group starts, or its filter",
                    "`subscriptionTimestamp` applies to partitions without a cursor. `queue` and `where` "
                    "replace the "
                    "filter, from the group's cursors on."),
      route<delete_group>(del, "/api/v1/consumer-groups/:group", kAdminister, in_path(Action::manage),
                          bounded)
          .describe("deleteGroup", "Delete a group on every queue", kDelete),
      route<delete_group>(del, "/api/v1/consumer-groups/:group/queues/:queue", kAdminister,
                          in_path(Action::manage), bounded)
          .describe("deleteGroupOnQueue", "Delete a group on one queue", kDelete),
  };
}

}  // namespace queen::api::group_routes
