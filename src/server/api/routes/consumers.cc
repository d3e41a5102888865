// Shows why messages wait: a partition's state in each group, a group's consumers, and the history of its
// lag.
#include "api/routes/consumers.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/describe/enum_to_string.hpp>

#include "api/routes/cluster.h"
#include "api/routes/views.h"
#include "query/stats/partition_report.h"

namespace queen::api::consumer_routes {
namespace {

using query::DeliveryState;

constexpr PeerRead<broker::ConsumerQuery, broker::ConsumerList> kConsumerRead{
    broker::PeerService::consumers, [](broker::AdminService& admin, const broker::ConsumerQuery& query) {
      return admin.consumers().list(query);
    }};

constexpr PeerRead<broker::LagQuery, std::vector<broker::LagPoint>> kLagRead{
    broker::PeerService::group_lag, [](broker::AdminService& admin, const broker::LagQuery& query) {
      return broker::lag_peaks(admin.metrics().lag_history(query));
    }};

struct ConsumerIdentity {
  const broker::ConsumerId& id;
  std::optional<std::string_view> name = only_if<std::string_view>(!id.name.empty(), id.name);
  std::string_view address = id.address;
  std::optional<std::string_view> subject = only_if<std::string_view>(!id.subject.empty(), id.subject);
  static constexpr std::array kFields{field("name", "The `consumer` parameter of its pops."),
                                      field("subject", "Of its token.")};
};
BOOST_DESCRIBE_STRUCT(ConsumerIdentity, (), (name, address, subject))

struct PartitionLease {
  const query::GroupReport::Lease& source;
  Uuid id = source.id.uuid;
  std::int64_t first_offset = source.first, last_offset = source.last;
  Instant acquired_at = source.acquired_at, expires_at = source.expires_at;
  bool expired = source.expired;
  std::optional<ConsumerIdentity> holder{};
  static constexpr std::array kFields{
      field("holder", "Null if the node that served the pop is down or has restarted.")};
};
BOOST_DESCRIBE_STRUCT(PartitionLease, (),
                      (id, first_offset, last_offset, acquired_at, expires_at, expired, holder))

struct HeadMessage {
  const query::GroupReport::Head& source;
  std::int64_t offset = source.offset;
  std::optional<Uuid> id = source.id;
  std::optional<std::string_view> transaction_id = source.transaction_id;
  std::optional<Instant> created_at = source.created_at;
  bool redriven = source.redriven;
};
BOOST_DESCRIBE_STRUCT(HeadMessage, (), (offset, id, transaction_id, created_at, redriven))

struct GroupDelivery {
  const query::GroupReport& source;
  std::string_view name = source.name;
  DeliveryState state = source.state;
  std::string reason{};
  Omitted<query::Limit> limited_by = source.limit;
  std::int64_t offset = source.offset, pending = source.pending, processing = source.processing,
               lag_seconds = 0;
  std::optional<Instant> ready_at = source.ready_at;
  std::vector<query::PausedBy> paused_by = source.paused_by;
  std::optional<HeadMessage> head{};
  std::uint32_t attempts = source.attempts.deliveries, failures = source.attempts.failures;
  std::uint32_t expired_leases = source.attempts.expired_leases;
  std::optional<std::string_view> last_error = source.attempts.last_error;
  std::optional<PartitionLease> lease{};
  std::optional<std::int64_t> consumers{};
  static constexpr std::array kFields{
      field("offset", "The next to read."),
      field("pending", "Unconsumed and not leased."),
      field("lag_seconds", "The age of the head."),
      field("ready_at", "When the lease or delay ends, or a rate limit allows the next delivery."),
      field("head", "The first message that the group has not settled."),
      field("attempts", "Deliveries of the head."),
      field("failures", "Acks with the status `failed`, which count towards retryLimit."),
      field("expired_leases", "These count towards maxDeliveries."),
      field("lease", "An expired one is shown until the next pop."),
      field("consumers",
            "The group's active consumers on the queue; null without a grant on every partition.")};
};
BOOST_DESCRIBE_STRUCT(GroupDelivery, (),
                      (name, state, reason, limited_by, offset, pending, processing, lag_seconds, ready_at,
                       paused_by, head, attempts, failures, expired_leases, last_error, lease, consumers))

std::string explain(const GroupDelivery& group) {
  switch (group.state) {
    case DeliveryState::paused:
      return fmt::format("The {} is paused.", boost::describe::enum_to_string(group.paused_by.front(), ""));
    case DeliveryState::held:
      return "The head message has used up its attempts. It and later messages wait until it is released, "
             "skipped or dead-lettered.";
    case DeliveryState::throttled:
      return fmt::format("{}. More consumers do not help.",
                         group.source.limit == query::Limit::concurrency
                             ? "The group holds as many partitions as its maxConcurrency allows"
                         : group.source.limit == query::Limit::group_rate
                             ? "The group has reached its rateLimit"
                             : "The partition has reached the group's partitionRateLimit");
    case DeliveryState::caught_up:
      return "There is no message to deliver.";
    case DeliveryState::leased:
      return "A consumer holds the lease. Later messages wait until it acknowledges or the lease ends.";
    case DeliveryState::retry_delay:
      return "The head message failed, and is delivered again after the retry delay.";
    case DeliveryState::delayed:
      return "The queue's delayedProcessing or windowBuffer delays the head message.";
    case DeliveryState::unreadable:
      if (group.source.in_base)
        return "The group's next record is compacted, and pops cannot read it. Seek the group to a later "
               "message.";
      return "The head message cannot be read from this node's log. A cluster repairs the record; on a "
             "single node, skip the message or restore a backup.";
    case DeliveryState::no_consumer:
      return "No consumer of the group has popped from this queue in the last minute.";
    case DeliveryState::ready:
      break;
  }
  return "The head message is ready for the next pop.";
}

GroupDelivery delivery_of(const Request& request, const query::GroupReport& group,
                          const broker::ConsumerList& known, std::int64_t now_us) {
  GroupDelivery out{group};
  if (request.rights().allows(Action::read,
                              Resource::queue(request.param("queue"), Names::every(), group.name)))
    out.consumers = std::ranges::count(known.consumers, group.name, &broker::ActiveConsumer::group);
  if (out.state == DeliveryState::ready && out.consumers == 0 && known.complete)
    out.state = DeliveryState::no_consumer;
  out.reason = explain(out);
  if (group.head) {
    out.head.emplace(HeadMessage{*group.head});
    out.lag_seconds = std::max<std::int64_t>(0, now_us - group.head->created_at.value_or(now_us)) / kSecondUs;
  }
  if (group.lease) {
    out.lease.emplace(PartitionLease{*group.lease});
    const auto holder = std::ranges::find(known.holders, group.lease->id, &broker::LeaseHolder::lease);
    if (holder != known.holders.end()) out.lease->holder.emplace(ConsumerIdentity{holder->id});
  }
  return out;
}

struct PartitionCounts {
  const query::MessageStats& stats;
  std::int64_t total = stats.total, pending = stats.waiting(), processing = stats.processing;
  std::int64_t completed = stats.completed(), dead_letter = stats.dead_letter;
};
BOOST_DESCRIBE_STRUCT(PartitionCounts, (), (total, pending, processing, completed, dead_letter))

struct PartitionDescription {
  const query::PartitionReport& source;
  std::string_view queue, name;
  Uuid id = source.row.uuid;
  wire::Digits partition_id = source.pid.value;
  Instant created_at = source.row.created_at, last_activity = source.row.last_write_at, now = source.now_us;
  std::int64_t log_start_offset = source.first_readable, high_watermark = source.row.last_offset + 1;
  std::int64_t retained_bytes = source.row.retained_bytes;
  PartitionCounts messages{source.stats};
  std::vector<GroupDelivery> groups{};
  bool groups_truncated = source.truncated;
  static constexpr std::array kFields{field("now", "By the clock that ends leases."),
                                      field("groups", "The first 200 by name.")};
};
BOOST_DESCRIBE_STRUCT(PartitionDescription, (),
                      (queue, name, id, partition_id, created_at, last_activity, now, log_start_offset,
                       high_watermark, retained_bytes, messages, groups, groups_truncated))

struct GroupFilter {
  std::optional<std::string> group;
  static constexpr std::array kFields{field("group", "Only this consumer group.")};
};
BOOST_DESCRIBE_STRUCT(GroupFilter, (), (group))

Task<Reply<PartitionDescription>> describe_partition(Request& request, Query<GroupFilter> in) {
  const query::PartitionQuery query{request.tenant, request.param("queue"), request.param("partition"),
                                    in.group};
  if (auto refusal = request.authorize(Action::read, Resource::queue(query.queue, query.partition, in.group)))
    co_return *refusal;
  const auto report = request.broker().admin().resources().partition(query);
  if (!report) co_return report.error();
  broker::ConsumerQuery wanted{request.tenant, query.queue, in.group};
  for (const query::GroupReport& group : report->groups)
    if (group.lease) wanted.leases.push_back(group.lease->id);
  const broker::ConsumerList known = co_await request.wait(cluster_consumers(*request.context, wanted));
  PartitionDescription out{*report, query.queue, query.partition};
  for (const query::GroupReport& group : report->groups)
    out.groups.push_back(delivery_of(request, group, known, report->now_us));
  co_return out;
}

struct QueueFilter {
  std::optional<std::string> queue;
  static constexpr std::array kFields{field("queue", "Only this queue.")};
};
BOOST_DESCRIBE_STRUCT(QueueFilter, (), (queue))

struct GroupConsumer {
  const broker::ActiveConsumer& source;
  std::string_view queue = source.queue;
  ConsumerIdentity identity{source.id};
  std::int64_t idle_seconds = source.idle_us / kSecondUs;
  std::uint64_t waiting_pops = source.waiting_pops, leased_partitions = source.leased_partitions;
  std::uint64_t delivered = source.delivered;
  static constexpr std::array kFields{field("identity").flatten(),
                                      field("idle_seconds", "Since its last pop."),
                                      field("delivered", "Messages, since it became active.")};
};
BOOST_DESCRIBE_STRUCT(GroupConsumer, (),
                      (queue, identity, idle_seconds, waiting_pops, leased_partitions, delivered))

struct GroupConsumers {
  bool complete;
  std::vector<GroupConsumer> consumers;
  static constexpr std::array kFields{
      field("complete", "False if a node did not respond or has too many consumers.")};
};
BOOST_DESCRIBE_STRUCT(GroupConsumers, (), (complete, consumers))

Task<Reply<GroupConsumers>> list_consumers(Request& request, Query<QueueFilter> in) {
  const broker::ConsumerQuery wanted{request.tenant, in.queue, request.param("group")};
  const broker::ConsumerList known = co_await request.wait(cluster_consumers(*request.context, wanted));
  const auto shown = visible_rows(request, known.consumers,
                                  [](const auto& one) { return RowPlace{one.queue, {}, one.group}; });
  co_return GroupConsumers{known.complete, views_of<GroupConsumer>(shown)};
}

struct GroupLagPoint {
  const broker::LagPoint& source;
  InstantMs at = source.at_us;
  std::uint64_t lag = source.messages, lag_seconds = source.age_us / std::uint64_t{kSecondUs};
  static constexpr std::array kFields{field("lag", "Unconsumed messages, including leased ones."),
                                      field("lag_seconds", "The age of the oldest.")};
};
BOOST_DESCRIBE_STRUCT(GroupLagPoint, (), (at, lag, lag_seconds))

struct GroupLagHistory {
  bool complete;
  std::vector<GroupLagPoint> series;
  static constexpr std::array kFields{field("complete", "False if a node did not respond.")};
};
BOOST_DESCRIBE_STRUCT(GroupLagHistory, (), (complete, series))

Task<Reply<GroupLagHistory>> lag_history(Request& request, Query<RangeQuery> in) {
  const broker::TimeBuckets range = in.range(request);
  if (range.from_us > range.to_us) co_return bad_request("from must not be after to");
  const broker::LagQuery query{request.tenant, request.param("queue"), request.param("group"), range.from_us,
                               range.to_us};
  const auto nodes = co_await kLagRead.ask_all(*request.context, query);
  std::vector<broker::LagPoint> points;
  for (const auto& part : nodes.results) points.insert(points.end(), part.begin(), part.end());
  points = broker::lag_peaks(std::move(points));
  co_return GroupLagHistory{nodes.complete, views_of<GroupLagPoint>(points)};
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  return {
      route<describe_partition>(get, "/api/v1/resources/queues/:queue/partitions/:partition", kRead, kInInput,
                                scan)
          .consistent()
          .describe(
              "describePartition", "Describe a partition",
              "Returns each group's head message, its lease and attempts, and why it is not being delivered.")
          .responds(404, "No such queue, partition or group."),
      route<list_consumers>(get, "/api/v1/consumer-groups/:group/consumers", kRead, kInVisibleQueues, scan)
          .on_start([](const SharedContext& context) { kConsumerRead.serve(context); })
          .describe("listConsumers", "List a group's active consumers",
                    "Returns those that hold a lease or have popped from any node in the last minute."),
      route<lag_history>(get, "/api/v1/consumer-groups/:group/queues/:queue/lag", kRead,
                         in_path(Action::read), scan)
          .on_start([](const SharedContext& context) { kLagRead.serve(context); })
          .describe("groupLagHistory", "Get the history of a group's lag",
                    "Returns at most 360 samples, oldest first. Where there are more, it keeps the peaks."),
  };
}

}  // namespace queen::api::consumer_routes

namespace queen::api {

Task<broker::ConsumerList> cluster_consumers(Context& context, broker::ConsumerQuery query) {
  auto nodes = co_await consumer_routes::kConsumerRead.ask_all(context, std::move(query));
  broker::ConsumerList all{nodes.complete};
  for (broker::ConsumerList& part : nodes.results) all.merge(std::move(part));
  co_return all;
}

}  // namespace queen::api
