// Lists queues and partitions with their message counts.
#include "api/routes/filter_fields.h"
#include "api/routes/views.h"
#include "query/resources.h"

namespace queen::api::queue_routes {
namespace {

constexpr std::string_view kNoQueue = "Queue not found";

query::Resources& resources(const Request& request) {
  return request.broker().admin().resources();
}

std::int64_t seconds_between(std::int64_t from_us, std::int64_t to_us) {
  return std::max<std::int64_t>(0, to_us - from_us) / kSecondUs;
}

struct QueueSelection {
  std::optional<std::string> search;
  std::optional<std::int64_t> limit, offset;
  bool include_partitions = true;
  static constexpr std::array kFields{
      field("search", "Only queues whose name contains this, in any case.").allow_empty(),
      field("limit", "Maximum queues. Defaults to all.").range(1),
      field("offset", "Queues to skip.").range(0), field("include_partitions", "false omits `partitions`.")};
};
BOOST_DESCRIBE_STRUCT(QueueSelection, (), (search, limit, offset, include_partitions))
struct QueuesQuery : QueueSelection {
  std::optional<std::string> stats;
  static constexpr std::array kFields{
      field("stats", "`lanes` is the cheap form, without message counts.").allow_empty()};
};
BOOST_DESCRIBE_STRUCT(QueuesQuery, (QueueSelection), (stats))

query::QueuesResponse queues_of(const Request& request, query::QueueDetail detail,
                                const QueueSelection& in = {}) {
  const query::QueueChoice choice{.matches =
                                      [visible = visible_to(request),
                                       search = lower_ascii(in.search.value_or(""))](std::string_view name) {
                                        return (search.empty() || lower_ascii(name).contains(search)) &&
                                               visible({name});
                                      },
                                  .offset = static_cast<std::size_t>(in.offset.value_or(0)),
                                  .limit = static_cast<std::size_t>(in.limit.value_or(INT64_MAX))};
  return request.broker().admin().queues(request.tenant, detail, choice);
}

struct Segments {
  std::uint64_t segments;
  std::int64_t messages;
};
BOOST_DESCRIBE_STRUCT(Segments, (), (segments, messages))
struct ListedCounts {
  std::int64_t total, pending, processing, completed, dead_letter;
};
BOOST_DESCRIBE_STRUCT(ListedCounts, (), (total, pending, processing, completed, dead_letter))
struct ListedQueue {
  const query::QueueSummary& source;
  Uuid id = source.row.uuid;
  std::string_view name = source.name, queue = name;
  std::optional<std::string_view> namespace_ = source.row.namespace_name, task = source.row.task;
  std::string_view storage = "segments";
  Omitted<std::uint64_t> partitions;
  Segments segments{source.segments, source.total};
  ListedCounts messages{source.total, source.pending, source.processing, source.completed,
                        source.dead_letter};
  std::int64_t retained_bytes = source.retained_bytes;
  QueueOptions options{source.row};
  Instant created_at = source.row.created_at;
};
BOOST_DESCRIBE_STRUCT(ListedQueue, (),
                      (id, name, queue, namespace_, task, storage, partitions, segments, messages,
                       retained_bytes, options, created_at))
struct QueueLanes {
  const query::QueueSummary& source;
  Uuid id = source.row.uuid;
  std::string_view name = source.name, queue = name;
  Omitted<std::uint64_t> partitions;
  Instant created_at = source.row.created_at;
};
BOOST_DESCRIBE_STRUCT(QueueLanes, (), (id, name, queue, partitions, created_at))
struct QueueList {
  std::vector<std::variant<ListedQueue, QueueLanes>> queues;
  Omitted<std::int64_t> total;
  Omitted<std::string_view> stats;
  Omitted<std::uint64_t> kv_rows, kv_bytes, timer_rows, timer_bytes;
  static constexpr std::array kFields{field("total", "Matching queues, with search, limit or offset.")};
};
BOOST_DESCRIBE_STRUCT(QueueList, (), (queues, total, stats, kv_rows, kv_bytes, timer_rows, timer_bytes))

template <class View>
QueueList list_of(const query::QueuesResponse& all, const QueueSelection& in) {
  QueueList out;
  out.queues.reserve(all.queues.size());
  for (const query::QueueSummary& queue : all.queues)
    out.queues.push_back(
        View{.source = queue, .partitions = only_if(in.include_partitions, queue.partitions)});
  if (in.search || in.limit || in.offset) out.total = static_cast<std::int64_t>(all.matching);
  return out;
}

Reply<QueueList> list_queues(Request& request, Query<QueuesQuery> in) {
  if (in.stats == "lanes") {
    const auto all = queues_of(request, query::QueueDetail::partitions, in);
    QueueList out = list_of<QueueLanes>(all, in);
    out.stats = "lanes";
    return out;
  }
  IgnoredInput ignored;
  if (in.stats) ignored.add("query", "stats");
  request.report(ignored);
  const auto all = queues_of(request, query::QueueDetail::counts, in);
  QueueList out = list_of<ListedQueue>(all, in);
  if (request.rights().allows(Action::read, Resource::kv(Names::every(), Names::every()))) {
    out.kv_rows = all.kv_rows;
    out.kv_bytes = all.kv_bytes;
  }
  if (request.rights().allows(Action::read, Resource::timers(Names::every(), Names::every()))) {
    out.timer_rows = all.timer_rows;
    out.timer_bytes = all.timer_bytes;
  }
  return out;
}

Reply<QueueList> queue_statistics(Request& request, Query<QueueSelection> in) {
  const auto all = queues_of(request, query::QueueDetail::stats, in);
  return list_of<ListedQueue>(all, in);
}

struct QueueQuery {
  bool include_partitions = true;
  static constexpr std::array kFields{field("include_partitions", "false leaves `partitions` empty.")};
};
BOOST_DESCRIBE_STRUCT(QueueQuery, (), (include_partitions))

struct MessageCounts {
  const query::MessageStats& stats;
  std::int64_t total = stats.total, pending = stats.unconsumed, processing = stats.processing;
  std::int64_t completed = stats.completed();
  Null failed{};
  std::int64_t dead_letter = stats.dead_letter;
  static constexpr std::array kFields{field("pending", "Unconsumed, including `processing`.")};
};
BOOST_DESCRIBE_STRUCT(MessageCounts, (), (total, pending, processing, completed, failed, dead_letter))
struct CursorTotals {
  std::int64_t total_consumed, batches_consumed = 0;
};
BOOST_DESCRIBE_STRUCT(CursorTotals, (), (total_consumed, batches_consumed))
struct PartitionDetail {
  const query::PartitionView& source;
  Uuid id = source.id;
  std::string_view name = source.name;
  Instant created_at = source.created_at;
  MessageCounts messages{source.stats}, stats = messages;
  CursorTotals cursor{source.consumed};
  Instant last_activity = source.last_write_at;
  std::optional<Instant> oldest_message = source.oldest_at, newest_message = source.newest_at;
  std::int64_t retained_bytes = source.stats.retained_bytes;
};
BOOST_DESCRIBE_STRUCT(PartitionDetail, (),
                      (id, name, created_at, messages, stats, cursor, last_activity, oldest_message,
                       newest_message, retained_bytes))

struct QueueIdentity {
  const store::QueueRow& row;
  const std::string& queue;
  Uuid id = row.uuid;
  std::string_view name = queue;
  std::optional<std::string_view> namespace_ = row.namespace_name, task = row.task;
};
BOOST_DESCRIBE_STRUCT(QueueIdentity, (), (id, name, namespace_, task))
struct QueueDetail {
  const query::QueueView& source;
  QueueIdentity identity;
  Instant created_at = source.row.created_at;
  QueueOptions options{source.row};
  std::vector<PartitionDetail> partitions = views_of<PartitionDetail>(source.partitions);
  Omitted<bool> partitions_truncated = only_if(source.truncated, true);
  Segments segments{source.segments, source.totals.total};
  MessageCounts totals{source.totals};
  std::int64_t retained_bytes = source.totals.retained_bytes;
  static constexpr std::array kFields{field("identity").flatten()};
};
BOOST_DESCRIBE_STRUCT(QueueDetail, (),
                      (identity, created_at, options, partitions, partitions_truncated, segments, totals,
                       retained_bytes))

struct QueueConfiguration : QueueIdentity {
  std::int32_t priority = row.priority;
  Instant created_at = row.created_at;
  QueueOptions config{row};
};
BOOST_DESCRIBE_STRUCT(QueueConfiguration, (QueueIdentity), (priority, created_at, config))
struct QueueTotals {
  MessageCounts messages;
};
BOOST_DESCRIBE_STRUCT(QueueTotals, (), (messages))
struct QueueStatus {
  const query::QueueView& source;
  const QueueIdentity& identity;
  QueueConfiguration queue{identity};
  std::vector<PartitionDetail> partitions = views_of<PartitionDetail>(source.partitions);
  Omitted<bool> partitions_truncated = only_if(source.truncated, true);
  QueueTotals totals{{source.totals}};
};
BOOST_DESCRIBE_STRUCT(QueueStatus, (), (queue, partitions, partitions_truncated, totals))

template <class View>
Reply<View> get_queue(Request& request, Query<QueueQuery> in) {
  const std::string& name = request.param("queue");
  const std::size_t partitions_max = in.include_partitions ? request.settings().partitions_listed_max : 0;
  const auto queue = resources(request).queue(request.tenant, name, partitions_max);
  if (!queue) return not_found(kNoQueue);
  return View{*queue, QueueIdentity{queue->row, name}};
}

struct DepthQuery {
  std::optional<std::string> group;
  static constexpr std::array kFields{field("group", "Defaults to the named group that is furthest behind.")};
};
BOOST_DESCRIBE_STRUCT(DepthQuery, (), (group))
struct PartitionDepth {
  std::string_view partition;
  std::int64_t pending, processing, ready;
};
BOOST_DESCRIBE_STRUCT(PartitionDepth, (), (partition, pending, processing, ready))
struct QueueDepth {
  std::string_view queue;
  std::optional<std::string_view> group;
  std::int64_t pending = 0, processing = 0, ready = 0, partitions_pending = 0, partitions_ready = 0;
  bool conflation;
  std::int64_t effective_pending = 0, effective_ready = 0;
  Omitted<std::int64_t> limited{};
  FilterFields filter{};
  std::vector<PartitionDepth> partitions{};
  static constexpr std::array kFields{
      field("filter").flatten(),
      field("limited", "Those of `ready` that wait for a limit of the group or a hold, if there are any."),
      field("ready", "Pending and not leased."),
      field("conflation", "The group receives one message per partition, so `effective*` count partitions.")};
};
BOOST_DESCRIBE_STRUCT(QueueDepth, (),
                      (queue, group, pending, processing, ready, partitions_pending, partitions_ready,
                       conflation, effective_pending, effective_ready, limited, filter, partitions))

Task<Reply<QueueDepth>> depth(Request& request, Query<DepthQuery> in) {
  if (!is_utf8(in.group.value_or(""))) co_return query_error_response("group must be UTF-8");
  const auto counted =
      Resource::queue(request.param("queue"), Names::every(), in.group ? in.group : Names::some());
  if (auto refusal = request.authorize(Action::read, counted)) co_return *refusal;
  // Unlike catch_up(), this waits for the writes in flight on a single node too.
  request.timeout_text = kWriteTimeout;
  auto ready = co_await request.wait(request.broker().queries().barrier());
  if (ready) ready = co_await request.scan();
  if (!ready) co_return ready.error();
  const auto found = resources(request).depth(request.tenant, request.param("queue"), in.group);
  if (!found) co_return found.error();
  if (!*found) co_return not_found(kNoQueue);
  QueueDepth out{.queue = request.param("queue"), .group = in.group, .conflation = (*found)->conflation};
  for (const auto& partition : (*found)->partitions) {
    out.partitions.push_back({partition.name, partition.pending, partition.processing, partition.ready()});
    out.pending += partition.pending;
    out.processing += partition.processing;
    out.ready += partition.ready();
    out.partitions_pending += partition.pending > 0 ? 1 : 0;
    out.partitions_ready += partition.ready() > 0 ? 1 : 0;
  }
  out.filter = FilterFields::of((*found)->filter);
  out.limited = only_if((*found)->limited > 0, (*found)->limited);
  out.effective_pending = out.conflation ? out.partitions_pending : out.pending;
  out.effective_ready = out.conflation ? out.partitions_ready : out.ready;
  co_return out;
}

struct PartitionSizes {
  std::string_view queue;
  std::span<const std::pair<std::string, std::int64_t>> partitions;
  Omitted<bool> truncated;
};
BOOST_DESCRIBE_STRUCT(PartitionSizes, (), (queue, partitions, truncated))

Reply<PartitionSizes> sizes(Request& request) {
  const std::string& name = request.param("queue");
  const auto found = resources(request).sizes(request.tenant, name, request.settings().partitions_listed_max);
  if (!found) return not_found(kNoQueue);
  return PartitionSizes{name, found->partitions, only_if(found->truncated, true)};
}

struct BusiestQuery {
  std::optional<std::string> queue;
  std::size_t limit = 610;
  static constexpr std::array kFields{field("queue", "Only partitions of this queue."),
                                      field("limit", "Maximum rows.").clamp(1, 5000)};
};
BOOST_DESCRIBE_STRUCT(BusiestQuery, (), (queue, limit))
struct BusyPartition {
  std::string_view queue, partition;
  Uuid id;
  std::int64_t pending, processing;
  std::optional<std::int64_t> lag_seconds{};
};
BOOST_DESCRIBE_STRUCT(BusyPartition, (), (queue, partition, id, pending, processing, lag_seconds))
struct BusyPartitions {
  std::vector<BusyPartition> partitions;
  Omitted<bool> truncated;
};
BOOST_DESCRIBE_STRUCT(BusyPartitions, (), (partitions, truncated))

Reply<BusyPartitions> busiest(Request& request, Query<BusiestQuery> in) {
  const auto found = resources(request).busiest(
      request.tenant, in.queue, in.limit, request.settings().partitions_listed_max, visible_to(request));
  if (!found) return found.error();
  if (!*found) return not_found(kNoQueue);
  const query::BusyView& busy = **found;
  BusyPartitions out{{}, only_if(busy.truncated, true)};
  for (const query::BusyPartition& one : busy.partitions) {
    out.partitions.push_back({one.queue, one.name, one.id, one.pending, one.processing});
    if (one.oldest_unconsumed_at)
      out.partitions.back().lag_seconds = seconds_between(*one.oldest_unconsumed_at, busy.now_us);
  }
  return out;
}

struct LabelCounts {
  std::int64_t total = 0, pending = 0;
};
BOOST_DESCRIBE_STRUCT(LabelCounts, (), (total, pending))
struct LabelTotals {
  Omitted<std::string> namespace_, task;
  std::uint64_t queues = 0, partitions = 0;
  LabelCounts messages;
};
BOOST_DESCRIBE_STRUCT(LabelTotals, (), (namespace_, task, queues, partitions, messages))
struct NamespaceList {
  std::vector<LabelTotals> namespaces;
};
BOOST_DESCRIBE_STRUCT(NamespaceList, (), (namespaces))
struct TaskList {
  std::vector<LabelTotals> tasks;
};
BOOST_DESCRIBE_STRUCT(TaskList, (), (tasks))

std::vector<LabelTotals> totals_by(const Request& request,
                                   std::optional<std::string> store::QueueRow::* label,
                                   Omitted<std::string> LabelTotals::* shown_as) {
  std::map<std::string, LabelTotals> sums;
  for (const auto& queue : queues_of(request, query::QueueDetail::stats).queues) {
    const std::string name = (queue.row.*label).value_or("");
    if (name.empty()) continue;
    LabelTotals& sum = sums[name];
    ++sum.queues;
    sum.partitions += queue.partitions;
    sum.messages.total += queue.total;
    sum.messages.pending += queue.pending;
  }
  std::vector<LabelTotals> out;
  for (const auto& [name, sum] : sums) out.emplace_back(sum).*shown_as = name;
  return out;
}

Reply<NamespaceList> namespaces(Request& request) {
  return NamespaceList{totals_by(request, &store::QueueRow::namespace_name, &LabelTotals::namespace_)};
}

Reply<TaskList> tasks(Request& request) {
  return TaskList{totals_by(request, &store::QueueRow::task, &LabelTotals::task)};
}

struct OverviewCounts {
  const query::MessageStats& stats;
  std::int64_t total = stats.total, pending = stats.waiting(), processing = stats.processing;
  std::int64_t completed = stats.completed(), failed = 0, dead_letter = stats.dead_letter;
};
BOOST_DESCRIBE_STRUCT(OverviewCounts, (), (total, pending, processing, completed, failed, dead_letter))
struct LagRange {
  std::int64_t avg, median = 0, min = 0, max;
};
BOOST_DESCRIBE_STRUCT(LagRange, (), (avg, median, min, max))
struct OverviewLag {
  LagRange time, offset;
  static constexpr std::array kFields{field("time", "In seconds."), field("offset", "In messages.")};
};
BOOST_DESCRIBE_STRUCT(OverviewLag, (), (time, offset))
struct Overview {
  const query::OverviewView& source;
  std::uint64_t queues = source.queues, partitions = source.partitions;
  std::uint64_t namespaces = source.namespaces, tasks = source.tasks;
  OverviewCounts messages{source.totals};
  OverviewLag lag;
  Instant timestamp = source.now_us;
  int stats_age = 0;
};
BOOST_DESCRIBE_STRUCT(Overview, (),
                      (queues, partitions, namespaces, tasks, messages, lag, timestamp, stats_age))

Reply<Overview> overview(Request& request) {
  const auto all = resources(request).overview(request.tenant, visible_to(request));
  if (!all) return all.error();
  const auto lagging = static_cast<std::int64_t>(std::max<std::uint64_t>(all->lagging, 1));
  const LagRange time{.avg = all->time_us.sum / lagging / kSecondUs, .max = all->time_us.max / kSecondUs};
  const LagRange offset{.avg = all->offsets.sum / lagging, .max = all->offsets.max};
  return Overview{.source = *all, .lag = {time, offset}};
}

struct SummaryQuery {
  std::optional<std::string> queue;
  static constexpr std::array kFields{field("queue", "Only this queue, with its options.")};
};
BOOST_DESCRIBE_STRUCT(SummaryQuery, (), (queue))

struct Backlog {
  const query::Backlog& source;
  const std::int64_t& counted_at;
  std::int64_t pending = source.messages - source.processing, processing = source.processing;
  std::uint64_t partitions_pending = source.partitions;
  std::int64_t lag_seconds = seconds_between(source.oldest_at.value_or(counted_at), counted_at);
  std::optional<std::string> oldest_partition =
      only_if(source.oldest_at.has_value(), source.oldest_partition);
  static constexpr std::array kFields{field("pending", "Unconsumed and not leased."),
                                      field("lag_seconds", "Age of the oldest unconsumed message.")};
};
BOOST_DESCRIBE_STRUCT(Backlog, (), (pending, processing, partitions_pending, lag_seconds, oldest_partition))
struct GroupBacklog {
  const std::pair<const std::string, query::Backlog>& group;
  const std::int64_t& counted_at;
  std::string_view name = group.first;
  Backlog backlog{group.second, counted_at};
  bool paused = false;
  Omitted<store::GroupKind> kind{};
  Omitted<query::Limit> limited_by{};
  static constexpr std::array kFields{field("kind", "Only for a Kafka consumer group or share group."),
                                      field("limited_by", "A limit that some of its messages wait for."),
                                      field("backlog").flatten()};
};
BOOST_DESCRIBE_STRUCT(GroupBacklog, (), (name, paused, kind, limited_by, backlog))
struct QueueCounts {
  const query::QueueCounts& source;
  std::int64_t age_seconds;
  std::uint64_t partitions = source.partitions;
  std::int64_t retained = source.retained;
  Backlog backlog{source.backlog, source.counted_at};
  std::vector<GroupBacklog> groups = views_of<GroupBacklog>(source.groups, source.counted_at);
  static constexpr std::array kFields{field("age_seconds", "Time since the partitions were counted."),
                                      field("backlog").flatten()};
};
BOOST_DESCRIBE_STRUCT(QueueCounts, (), (age_seconds, partitions, retained, backlog, groups))
struct QueueRates {
  Decimal pushed, consumed;
};
BOOST_DESCRIBE_STRUCT(QueueRates, (), (pushed, consumed))
struct QueueTopic {
  std::string_view partitioning;
  std::int32_t partitions;
  static constexpr std::array kFields{field("partitioning", "`number` or `key`.")};
};
BOOST_DESCRIBE_STRUCT(QueueTopic, (), (partitioning, partitions))
struct QueueSummary {
  const query::QueueSummaryView& source;
  std::string_view name = source.name;
  std::optional<std::string_view> namespace_ = source.row.namespace_name, task = source.row.task;
  std::int64_t dead_letters = source.dead_letters, retained_bytes = source.retained_bytes;
  std::int64_t dropped_messages = source.dropped, removed_dead_letters = source.removed_dead_letters;
  bool paused = source.row.pauses.queue.has_value();
  std::size_t paused_partitions = source.row.pauses.partitions.size();
  std::optional<QueueCounts> counts{};
  std::optional<QueueRates> rates{};
  Omitted<QueueOptions> options{};
  Omitted<QueueTopic> topic{};
  Omitted<query::BoundedSize> size = source.size;
  static constexpr std::array kFields{
      field("dropped_messages", "Those that used up their retries while the queue kept no dead letters."),
      field("removed_dead_letters", "By deadLetterRetentionSeconds and maxDeadLetters."),
      field("size", "Only with maxSize: the backlog that is compared with it."),
      field("topic", "Only if a Kafka client has created the queue or produced to it."),
      field("rates", "Messages per second on all nodes, between the last two counts.")};
};
BOOST_DESCRIBE_STRUCT(QueueSummary, (),
                      (name, namespace_, task, dead_letters, retained_bytes, dropped_messages,
                       removed_dead_letters, paused, paused_partitions, counts, rates, options, topic, size))
struct QueueSummaries {
  std::vector<QueueSummary> queues;
};
BOOST_DESCRIBE_STRUCT(QueueSummaries, (), (queues))

void hide_groups(const query::Visibility& visible, query::QueueSummaryView& queue) {
  if (queue.counts)
    std::erase_if(queue.counts->groups,
                  [&](const auto& one) { return !visible({queue.name, {}, one.first}); });
  if (queue.size && !visible({queue.name, {}, queue.size->slowest_group})) queue.size->slowest_group.reset();
}

Reply<QueueSummaries> summary(Request& request, Query<SummaryQuery> in) {
  auto queues = visible_queues(request, resources(request).summaries(request.tenant, in.queue));
  const std::int64_t now_us = request.context->clock.wall_us();
  QueueSummaries out;
  for (query::QueueSummaryView& source : queues) {
    hide_groups(visible_to(request), source);
    QueueSummary& queue = out.queues.emplace_back(source);
    if (const auto& counts = queue.source.counts)
      queue.counts.emplace(QueueCounts{*counts, seconds_between(counts->counted_at, now_us)});
    if (queue.counts)
      for (GroupBacklog& group : queue.counts->groups) {
        group.paused = source.row.pauses.of_group(group.name).has_value();
        const auto& kinds = source.counts->kafka_groups;
        if (const auto found = kinds.find(group.name); found != kinds.end())
          group.kind.emplace(found->second);
        const auto flow = source.counts->flows.find(group.name);
        if (flow != source.counts->flows.end() && !flow->second.limited.empty())
          group.limited_by.emplace(flow->second.limited.rbegin()->first);
      }
    if (source.topic_partitions > 0)
      queue.topic.emplace(QueueTopic{source.keyed ? "key" : "number", source.topic_partitions});
    if (const auto& rates = queue.source.rates) queue.rates = QueueRates{rates->pushed, rates->consumed};
    if (in.queue) queue.options.emplace(QueueOptions{queue.source.row});
  }
  return out;
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr std::string_view kMissing = "No such queue.";
  constexpr std::string_view kByLabel = "Sums the queues that have each value of the label.";
  return {
      route<list_queues>(get, "/api/v1/resources/queues", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("listQueues", "List queues", "Returns their options and message counts, newest first."),
      route<queue_statistics>(get, "/api/v1/status/queues", kRead, kInVisibleQueues, scan)
          .describe("queueStats", "Get queue statistics",
                    "Lists the queues that this node knows, newest first. Needs no leader."),
      route<get_queue<QueueDetail>>(get, "/api/v1/resources/queues/:queue", kRead, kMessagesInPath, scan)
          .consistent()
          .describe("getQueue", "Get a queue", "Returns its options and the counts of each partition.")
          .responds(404, kMissing),
      route<get_queue<QueueStatus>>(get, "/api/v1/status/queues/:queue", kRead, kMessagesInPath, scan)
          .describe("queueStatus", "Get the status of a queue",
                    "Returns its options and partitions as this node knows them. Needs no leader.")
          .responds(404, kMissing),
      route<depth>(get, "/api/v1/resources/queues/:queue/depth", kRead, kInInput, scan)
          .consistent()
          .describe("queueDepth", "Count pending messages",
                    "Counts what a group has not completed, in total and by partition.")
          .responds(404, kMissing),
      route<sizes>(get, "/api/v1/resources/queues/:queue/sizes", kRead, kMessagesInPath, scan)
          .consistent()
          .describe("queueSizes", "Get partition sizes", "Returns the retained bytes of each partition.")
          .example({}, R"({"queue":"orders","partitions":{"customer-7":20480}})")
          .responds(404, kMissing),
      route<busiest>(get, "/api/v1/resources/partitions", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("listPartitions", "List the busiest partitions",
                    "Returns those with the most pending messages first.")
          .responds(404, kMissing),
      route<namespaces>(get, "/api/v1/resources/namespaces", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("listNamespaces", "Get statistics by namespace", kByLabel),
      route<tasks>(get, "/api/v1/resources/tasks", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("listTasks", "Get statistics by task", kByLabel),
      route<overview>(get, "/api/v1/resources/overview", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("overview", "Get totals over all queues",
                    "The lag is that of the partitions with unconsumed messages."),
      route<summary>(get, "/api/v1/resources/summary", kRead, kInVisibleQueues, scan)
          .describe("summary", "Poll the backlog and rates of queues and groups",
                    "With many partitions, `counts` can be minutes old, and null at first. Needs no leader."),
  };
}

}  // namespace queen::api::queue_routes
