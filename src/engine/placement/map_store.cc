#include "placement/map_store.h"

#include "base/invariant.h"
#include "base/text.h"
#include "base/time_units.h"
#include "broker/cluster_service.h"
#include "broker/proxy_tenant.h"
#include "machine/model/system_namespaces.h"
#include "query/state/kv_reads.h"
#include "wire/binary.h"

namespace queen::placement {
namespace {

constexpr const char* kMapKey = "map";
constexpr std::int64_t kMapCommandUs = 3 * kSecondUs;

}  // namespace

Bytes encode_map(const Map& map) {
  return '"' + base64(wire::to_binary(map)) + '"';
}

std::optional<Map> decode_map(BytesView bytes, std::size_t groups) {
  const auto binary = bytes.size() < 2 ? std::nullopt : base64_decode(bytes.substr(1, bytes.size() - 2));
  Map map;
  if (!binary || !wire::read_binary(*binary, map) || map.groups.size() != groups) return std::nullopt;
  return map;
}

MapStore::MapStore(broker::Broker& directory, std::size_t groups, Executor& executor, Random& random,
                   Logger log)
    : directory_(directory), executor_(executor), random_(random), log_(std::move(log)) {
  map_.groups.resize(groups);
}

void MapStore::refresh(std::uint64_t cluster_id) {
  const query::KvListPage page = query::KvReads(directory_.queries().state())
                                     .list(std::string(broker::kProxyTenant),
                                           {std::string(machine::kPlacementNamespace), kMapKey, "", 1}, 0);
  const bool same_cluster = std::exchange(map_.cluster_id, cluster_id) == cluster_id;
  if (page.rows.empty() || (page.rows.front().row.version == map_.revision && same_cluster)) return;

  auto stored = decode_map(page.rows.front().row.value, map_.groups.size());
  if (!stored && !unreadable_)
    log_.error("placement_map_unreadable", {{"reason", "a newer build wrote it; upgrade this node"}});
  unreadable_ = !stored;
  if (!stored) return;

  map_ = *std::move(stored);
  map_.revision = page.rows.front().row.version;
  // A map from before a restore or a recovery may list the wrong replicas. The groups stay founded, so
  // that no node founds one of them a second time.
  if (std::exchange(map_.cluster_id, cluster_id) != cluster_id)
    std::fill(map_.groups.begin() + 1, map_.groups.end(), GroupEntry{.founded = true});
}

Task<RequestResult<machine::Outcome>> MapStore::submit(broker::Broker& group, machine::Command command) {
  command.tenant = broker::kProxyTenant;
  command.request_id = make_uuid_v7(executor_.clock().wall_us(), random_);
  command.deadline_mono_us = executor_.clock().mono_us() + kMapCommandUs;
  return return_to(executor_, group.writes().submit(std::move(command)));
}

Task<RequestResult<void>> MapStore::barrier(broker::Broker& group) {
  machine::Command command;
  command.body = machine::BarrierCommand{};
  const auto passed = co_await submit(group, std::move(command));
  if (!passed) co_return passed.error();
  co_return {};
}

Task<RequestResult<void>> MapStore::catch_up() {
  const auto passed = co_await barrier(directory_);
  if (!passed) co_return passed;
  refresh(directory_.cluster()->replication().status().membership.cluster_id);
  if (unreadable_)
    co_return RequestError{ErrorCode::version, "this node cannot read the placement map; upgrade it"};
  current_ = true;
  co_return {};
}

Task<RequestResult<void>> MapStore::replace(Map next) {
  INVARIANT(current_, "the placement map is replaced before this node has caught up with it");
  // No node could read a map with another number of groups; see decode_map().
  INVARIANT(next.groups.size() == map_.groups.size(), "the new placement map has {} groups instead of {}",
            next.groups.size(), map_.groups.size());

  machine::Command command;
  machine::KvCommand& kv = command.body.emplace<machine::KvCommand>();
  kv.by_broker = true;
  machine::KvOp& put = kv.ops.emplace_back();
  put.kind = next.revision == 0 ? machine::KvKind::put_if_absent : machine::KvKind::put;
  put.ns = machine::kPlacementNamespace;
  put.key = kMapKey;
  put.value = encode_map(next);
  if (next.revision != 0) put.expect = next.revision;
  put.required = true;

  const auto outcome = co_await submit(directory_, std::move(command));
  if (!outcome) co_return outcome.error();
  const auto* written = std::get_if<machine::KvOutcome>(&outcome->body);
  if (written == nullptr) co_return RequestError{outcome->code, outcome->error};

  refresh(map_.cluster_id);
  if (written->failed_index) co_return RequestError{ErrorCode::retry, "the placement map has changed; retry"};
  co_return {};
}

}  // namespace queen::placement
