// Erasing an entity, and its receipt (docs/guides/erasure.md).
#include "machine/model/erasures.h"

#include <fmt/format.h>

#include <map>

#include "api/connector_hooks.h"
#include "api/visibility.h"
#include "base/text.h"
#include "broker/health.h"
#include "machine/model/erasure_waits.h"
#include "machine/model/system_namespaces.h"
#include "machine/model/topic.h"
#include "machine/model/upgrade.h"
#include "placement/agent.h"
#include "query/state/erasure_reads.h"
#include "store/schema/tables.h"
#include "wire/json.h"

namespace queen::api::erasure_routes {
namespace {

using LakeState = store::LakeErasureState;
BOOST_DEFINE_FIXED_ENUM_CLASS(ErasureState, std::uint8_t, running, completed)

struct Erasure {
  std::vector<std::string> notes;
  std::string queue, partition;
  ErasureState state;
  Instant erased_before;
  store::ErasedCounts removed;
  store::LakeErasure lake;
  std::optional<Instant> completed_at{};
  std::vector<std::string> waiting_for{};
  std::vector<std::string> remains{};
  std::vector<std::string> connectors{};
  static constexpr std::array kFields{
      field("notes", "What may be unexpected about the result, as sentences."),
      field("erased_before", "Messages from this time on are not erased."),
      field("removed", "From the broker. `lake` counts the rows of the table."),
      field("waiting_for", "What has yet to happen, as sentences."),
      field("remains", "Where data of the entity can remain afterwards, as sentences."),
      field("connectors", "The connectors that use the queue now, as far as the caller may list them.")};
};
BOOST_DESCRIBE_STRUCT(Erasure, (),
                      (notes, queue, partition, state, erased_before, removed, lake, completed_at,
                       waiting_for, remains, connectors))

std::vector<std::string> notes_of(const store::ErasureRow& row, const machine::ErasureWait& wait) {
  std::vector<std::string> out;
  if (row.derived_kept)
    out.emplace_back(
        "Erased data may remain. After a restore, an erased timer, dead letter or staged record may have "
        "become a message that cannot be removed without newer data. Erase the partition again to remove "
        "both.");
  const bool found_nothing =
      row.removed == store::ErasedCounts() && row.lake.rows == 0 && row.staged.value_or(0) == 0;
  if (found_nothing && wait.awaited.empty())
    out.push_back(fmt::format("Nothing was removed{}. Check the names of the queue and the partition.",
                              row.lake.running() ? " so far" : ""));
  if (row.staged > 0U)
    out.push_back(fmt::format("Records removed from open Kafka transactions, which may commit the rest: {}.",
                              *row.staged));
  if (row.repeats != 0 && row.repeats < row.before)
    out.push_back(fmt::format(
        "This repeats the erasure of {} after a restore. It includes the messages that erased timers, dead "
        "letters or staged records had become since.",
        iso_micros(row.repeats)));
  return out;
}

std::string wait_for_replica(const placement::Replica& replica, std::size_t group) {
  if (replica.state == placement::ReplicaState::orphaned)
    return fmt::format("An operator has to delete groups/g{} on node {}.", group, replica.node.value);
  return fmt::format("Node {} has to {} its replica of Raft group {}.", replica.node.value,
                     replica.wanted() ? "receive" : "delete", group);
}

std::vector<std::string> waits_of(const Context& context, const store::ErasureRow& row) {
  broker::Broker& self = context.broker;
  const query::ErasureReads reads(self.queries().state());
  const query::ErasureReads::InCluster in_cluster{self.cluster() != nullptr};
  std::vector<std::string> out;
  if (!row.files_purged)
    for (const std::uint64_t node : reads.nodes_behind(row.index, in_cluster))
      out.push_back(
          fmt::format("{} has to rewrite its files.", node == 0 ? "The node" : fmt::format("Node {}", node)));
  if (!out.empty() && !self.admin().health().damaged.empty())
    out.emplace_back("A damaged log file, which /health names, has to be repaired or its queue deleted.");
  if (!row.files_purged && context.settings.placement != nullptr) {
    const auto view = context.settings.placement->view();
    for (const placement::Replica& replica : view->map.groups[context.group.number].replicas)
      if (replica.state != placement::ReplicaState::active)
        out.push_back(wait_for_replica(replica, context.group.number));
  }
  if (row.lake.state == LakeState::pending)
    out.emplace_back("The sink has to record the erasure in the bucket.");
  if (row.lake.state == LakeState::rewriting)
    out.emplace_back("Maintenance has to rewrite the table's files.");
  if (row.lake.state == LakeState::deleting)
    out.emplace_back("Maintenance deletes the table's old files after QUEEN_S3_DELETE_GRACE_MS.");
  return out;
}

// What the receipt says about each table that may keep data of the entity.
struct Remainder {
  store::Keyspace keyspace;
  std::string_view sentence;
};
constexpr std::string_view kNameRemains =
    "The partition's name: in this receipt, the list of partitions, redrives that select it, process logs "
    "and a lake's metadata.";
constexpr std::array kRemainders{
    Remainder{store::Keyspace::partitions, kNameRemains}, Remainder{store::Keyspace::erasures, kNameRemains},
    Remainder{store::Keyspace::redrives, kNameRemains},
    Remainder{store::Keyspace::kv,
              "KV entries, messages in other queues and partitions, and traces that are not linked to the "
              "partition."}};
static_assert(store::handles_all(kRemainders,
                                 [](const store::AnyTable& table) {
                                   return table.on_erase == store::OnErase::reported;
                                 }),
              "a table with OnErase::reported has no sentence in the receipt");

std::vector<std::string> remains_of(const store::ErasureRow& row) {
  const LakeState lake = row.lake.state;
  std::vector<std::string> out;
  if (row.repeats != 0)
    out.emplace_back("What consumers and streams made of the data between the restore and this repetition.");
  if (!row.staged)
    out.emplace_back(
        "Records of a Kafka transaction that was open at the time. Erase again once every node is upgraded.");
  if (lake == LakeState::kept)
    out.emplace_back("The lake still has the records, because no sink with maintenance mirrors the queue.");
  if (lake == LakeState::incomplete)
    out.emplace_back(
        "Records may remain in the lake of an earlier sink or prefix, in files whose manifests are lost, "
        "with this key in other partitions of a numbered topic or of an earlier queue of this name, or in "
        "messages that an earlier restored broker made from erased data.");
  if (lake != LakeState::none)
    out.insert(out.end(), {"Old object versions and replicas, if the bucket keeps them.",
                           "The names of the payloads' fields, in the footers and manifests of files that "
                           "were written while they were automatic columns."});
  out.emplace_back("Backups, lakes that no sink writes any more, and the disks of former members.");
  for (const Remainder& remainder : kRemainders)
    if (out.back() != remainder.sentence) out.emplace_back(remainder.sentence);
  return out;
}

std::vector<ConnectorUse> connectors_of_tenant(const Request& request) {
  const ConnectorHooks* hooks = request.settings().connectors;
  return hooks != nullptr ? hooks->uses(request) : std::vector<ConnectorUse>();
}

// A caller who may not list a connector is still told that there is one. Otherwise the receipt would be
// false.
void add_connectors(std::span<const ConnectorUse> connectors, Erasure& out) {
  for (const ConnectorUse& connector : connectors) {
    if (std::ranges::count(connector.queues, out.queue) == 0) continue;
    if (connector.is_visible) out.connectors.push_back(connector.name);
    if (std::ranges::count(out.remains, connector.remainder) == 0) out.remains.push_back(connector.remainder);
  }
}

// The caller is told the name of a sink only if it may list it, or might have before it was deleted.
void add_sink_waits(const Request& request, const machine::ErasureWait& wait, Erasure& out) {
  const auto subject = [&](const machine::ErasureSink& sink) {
    const bool is_visible =
        request.rights().allows(Action::read, Resource::queue(out.queue, Names::every(), sink.group));
    return is_visible ? fmt::format("the sink {}", sink.name) : std::string("a sink");
  };
  const auto add_once = [](std::vector<std::string>& sentences, std::string sentence) {
    if (std::ranges::count(sentences, sentence) == 0) sentences.push_back(std::move(sentence));
  };

  for (const machine::ErasureSink& sink : wait.awaited)
    add_once(out.waiting_for,
             fmt::format("The last messages stay readable until {} has read them, or until {}.",
                         subject(sink), iso_micros(wait.until)));
  for (const machine::ErasureSink& sink : wait.passed)
    add_once(
        out.remains,
        fmt::format("Rows in the table of {}, which had not read the last messages when they were erased. A "
                    "deletion among them never reaches it, so delete the rows there yourself.",
                    subject(sink)));
}

Erasure describe_erasure(Request& request, std::string queue, const store::ErasureRow& row,
                         std::span<const ConnectorUse> connectors) {
  const machine::ErasureWait wait =
      machine::find_erasure_wait(request.broker().queries().state().rows().read(),
                                 {request.tenant, queue, machine::erasure_hash(row.partition)});

  Erasure out{notes_of(row, wait), std::move(queue), row.partition, ErasureState::running,
              row.before,          row.removed,      row.lake};
  if (row.completed_at != 0) {
    out.state = ErasureState::completed;
    out.completed_at = Instant(row.completed_at);
  }
  out.waiting_for = waits_of(*request.context, row);
  out.remains = remains_of(row);
  add_sink_waits(request, wait, out);
  add_connectors(connectors, out);
  return out;
}

struct EraseQuery {
  bool whole_partition = false;
  std::optional<std::int64_t> sink_wait_seconds;
  static constexpr std::array kFields{
      field("whole_partition",
            "Required in a numbered Kafka topic, where it erases the records of all keys in the partition."),
      field(
          "sink_wait_seconds",
          "How long the messages that a `cdc` sink has yet to read are kept for it, at most. 600 by default.")
          .range(0, machine::kErasureWaitSecondsMax)
          .in_seconds()};
};
BOOST_DESCRIBE_STRUCT(EraseQuery, (), (whole_partition, sink_wait_seconds))

// Returns the command that tells the planner which sinks the erasure waits for, if there are any.
std::optional<machine::KvCommand> announce_awaited_sinks(const Request& request,
                                                         std::span<const ConnectorUse> connectors,
                                                         std::int64_t wait_seconds) {
  const std::string& queue = request.param("queue");
  machine::ErasureRequest wanted{.sinks = {}, .wait_seconds = wait_seconds};
  for (const ConnectorUse& one : connectors)
    if (!one.awaited_group.empty() && std::ranges::count(one.queues, queue) > 0)
      wanted.sinks.push_back({.name = one.name, .group = one.awaited_group, .document = one.document_key});
  if (wanted.sinks.empty()) return std::nullopt;

  const machine::ErasedEntity entity{request.tenant, queue,
                                     machine::erasure_hash(request.param("partition"))};
  machine::KvOp put;
  put.kind = machine::KvKind::put;
  put.ns = machine::kConnectorsNamespace;
  put.key = entity.request_key();
  put.value = wire::to_json(wanted);
  put.ttl_seconds = machine::kErasureWaitSecondsMax;  // in case the erasure is refused
  return machine::KvCommand{.ops = {std::move(put)}, .by_broker = true};
}

// Whoever erases in a source's queue means a row, and that the row 3 is in the partition 3 would be chance.
// So the planner's advice to erase the whole partition would remove other rows, and leave this one.
RequestError explain_refusal(Request& request, std::span<const ConnectorUse> connectors,
                             RequestError refusal) {
  const std::string& queue = request.param("queue");
  const bool has_source = std::ranges::any_of(connectors, [&queue](const ConnectorUse& one) {
    return one.is_source && std::ranges::count(one.queues, queue) > 0;
  });
  if (refusal.code != ErrorCode::conflict || !has_source) return refusal;

  const auto topic =
      store::kTopics.get(request.broker().queries().state().rows().read(), {request.tenant, queue});
  if (!topic || topic->keyed) return refusal;
  return {ErrorCode::conflict,
          fmt::format(
              "nothing was erased: {} has the rows of a source in numbered partitions, which many rows "
              "share, so the events of one row cannot be erased. Once the row is deleted in its table, "
              "they stay until the retention of the queue, and that of its table in the lake, has passed "
              "them. Rows can be erased only from a queue with a partition for each: give the table a new "
              "queue without `hash` (queenctl: without --hash)",
              queue)};
}

Task<Reply<Erasure>> erase_partition(Request& request, Query<EraseQuery> in) {
  auto error = request.check_path_names();
  if (!error) error = check_unread_body(request);
  if (error) co_return *error;
  if (const auto current = co_await request.catch_up(); !current) co_return current.error();
  const std::vector<ConnectorUse> connectors = connectors_of_tenant(request);

  // A leader of the last release would not wait, nor end a wait.
  const auto too_early =
      machine::require_upgrade_complete(request.broker().queries().state().rows().read(), "sinkWaitSeconds");
  if (too_early && in.sink_wait_seconds > 0) co_return *too_early;
  auto sinks = announce_awaited_sinks(request, connectors,
                                      in.sink_wait_seconds.value_or(machine::kErasureWaitSecondsMax));
  const bool may_wait = sinks && !too_early;
  if (may_wait)
    if (const auto stored = co_await request.submit(*std::move(sinks)); !stored) co_return stored.error();

  machine::EraseCommand command{request.param("queue"), request.param("partition")};
  command.whole_partition = in.whole_partition;
  const auto done = co_await request.submit(std::move(command));
  if (!done) co_return explain_refusal(request, connectors, done.error());

  // The wait is not in the outcome, but in the store.
  if (may_wait)
    if (const auto current = co_await request.catch_up(); !current) co_return current.error();
  co_return describe_erasure(request, request.param("queue"), *done->row, connectors);
}

Reply<Erasure> get_erasure(Request& request) {
  if (auto error = request.check_path_names()) return *error;
  const std::string &queue = request.param("queue"), &partition = request.param("partition");
  const auto entity = Resource::messages(queue, partition);
  if (auto refusal = request.authorize(any_action(request, {Action::read, Action::manage}, entity), entity))
    return *refusal;
  const auto row =
      query::ErasureReads(request.broker().queries().state()).find(request.tenant, queue, partition);
  if (row) return describe_erasure(request, queue, *row, connectors_of_tenant(request));
  return RequestError{ErrorCode::not_found,
                      fmt::format("partition {} of queue {} has no erasure", partition, queue)};
}

struct ErasuresQuery {
  std::optional<std::string> queue, partition;
  std::size_t limit = 100;
  static constexpr std::array kFields{field("partition", "Needs `queue`."),
                                      field("limit", "The number of erasures.").range(1, 1000)};
};
BOOST_DESCRIBE_STRUCT(ErasuresQuery, (), (queue, partition, limit))
struct ErasureList {
  std::vector<Erasure> erasures;
  std::uint64_t total = 0;
};
BOOST_DESCRIBE_STRUCT(ErasureList, (), (erasures, total))

Reply<ErasureList> list_erasures(Request& request, Query<ErasuresQuery> in) {
  if (in.partition && !in.queue) return bad_request("partition needs queue");
  const query::Visibility visible = visible_to(request);
  ErasureList out;
  std::multimap<std::pair<bool, std::int64_t>, std::pair<std::string, store::ErasureRow>, std::greater<>>
      first;
  const query::ErasureReads reads(request.broker().queries().state());
  for (const store::ErasureStage stage : store::kErasureStages) {
    Bytes prefix = in.queue ? store::kErasures.prefix(stage, request.tenant, *in.queue)
                            : store::kErasures.prefix(stage, request.tenant);
    if (in.partition) prefix += machine::erasure_hash(*in.partition).view();
    reads.each(prefix, [&](store::ErasureKey key, store::ErasureRow row) {
      if (!visible({key.queue, row.partition})) return true;
      const std::pair rank(row.completed_at == 0, row.before);
      first.emplace(rank, std::pair(std::move(key.queue), std::move(row)));
      if (++out.total > in.limit) first.erase(std::prev(first.end()));
      return true;
    });
  }

  const std::vector<ConnectorUse> connectors = connectors_of_tenant(request);
  for (const auto& [rank, one] : first)
    out.erasures.push_back(describe_erasure(request, one.first, one.second, connectors));
  return out;
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  return {
      route<erase_partition>(post, "/api/v1/resources/queues/:queue/partitions/:partition/erasure",
                             kAdminister, in_path(Action::manage), bounded)
          .unknown_names(UnknownName::reject)
          .describe(
              "erasePartition", "Erase an entity",
              "Removes its messages, dead letters, timers, traces and stream state. Their bytes then leave "
              "the files of all nodes and a maintained lake, in the background. Messages that a `cdc` sink "
              "has yet to read are kept for it, for at most ten minutes.")
          .responds(404, "The queue does not exist, and has no timers and no lake.")
          .responds(
              409,
              "The queue is a numbered Kafka topic or may have been one, and `wholePartition` is not set."),
      route<get_erasure>(get, "/api/v1/resources/queues/:queue/partitions/:partition/erasure", kRead,
                         kInInput, bounded)
          .consistent()
          .describe("getErasure", "Show the last erasure of an entity",
                    "Once it is completed, this is its receipt.")
          .responds(404, "There is none."),
      route<list_erasures>(get, "/api/v1/erasures", kRead, kInVisibleQueues, scan)
          .consistent()
          .describe("listErasures", "List erasures", "Running ones come first, and then the newest."),
  };
}

}  // namespace queen::api::erasure_routes
