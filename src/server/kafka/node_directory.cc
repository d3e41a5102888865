#include "kafka/node_directory.h"

#include "base/time_units.h"
#include "broker/cluster_service.h"
#include "config/address.h"

namespace queen::kafka {

NodeDirectory::NodeDirectory(Context& context)
    : context_(context),
      own_{1, context.settings.advertised_host,
           context.settings.advertised_port != 0 ? context.settings.advertised_port : context.settings.port} {
  if (context.broker.cluster() == nullptr) return;
  context.broker.cluster()->serve(broker::PeerService::kafka_address,
                                  [this](NodeId, BytesView, auto respond) {
                                    NodeAddress address = own_;
                                    Bytes bytes;
                                    Codec out = Codec::writer(bytes, 0, false);
                                    out(address.host);
                                    out(address.port);
                                    respond(std::move(bytes));
                                  });
}

NodeDirectory::~NodeDirectory() {
  if (auto* cluster = context_.broker.cluster()) cluster->serve(broker::PeerService::kafka_address, nullptr);
}

Task<std::optional<NodeAddress>> NodeDirectory::address_of(const replica::Member& member, bool is_self) {
  constexpr std::int64_t kCallUs = 500 * kMsUs, kKnownUs = kSecondUs;
  {
    const MutexLock lock(mutex_);
    if (const Known& known = known_[member.id.value]; context_.clock.mono_us() < known.until_us)
      co_return known.address;
  }
  std::optional<NodeAddress> address = own_;
  address->id = static_cast<std::int32_t>(member.id.value);
  if (!is_self) {
    const auto bytes = co_await context_.broker.cluster()->call(member.id, broker::PeerService::kafka_address,
                                                                Bytes(), context_.clock.mono_us() + kCallUs);
    Codec in = Codec::reader(bytes ? BytesView(*bytes) : BytesView(), 0, false);
    in(address->host);
    in(address->port);
    if (!in.ok()) address.reset();
  }
  if (const auto http = config::parse_address(member.http_address); http && address && address->host.empty())
    address->host = http->host;
  const MutexLock lock(mutex_);
  known_[member.id.value] = {address, context_.clock.mono_us() + (address ? kKnownUs : kKnownUs / 10)};
  co_return address;
}

Task<ClusterView> NodeDirectory::view(std::string local_address) {
  const auto complete = [&](NodeAddress node) {
    if (node.host.empty()) node.host = local_address;
    return node;
  };
  if (context_.broker.cluster() == nullptr)
    co_return ClusterView{"queen", {complete(own_)}, own_.id, 0, {own_.id}, {own_.id}};

  const replica::ClusterStatus status = context_.broker.cluster()->replication().status();
  ClusterView out{fmt::format("queen-{:016x}", status.membership.cluster_id),
                  {},
                  -1,
                  static_cast<std::int32_t>(status.term)};
  std::vector<Task<std::optional<NodeAddress>>> lookups;
  for (const replica::Member& member : status.membership.members) {
    if (!member.voter) continue;
    const auto progress = std::ranges::find(status.progress, member.id, &replica::MemberProgress::id);
    const bool live = member.id == status.self || member.id == status.leader ||
                      progress == status.progress.end() || progress->live;
    if (live) lookups.push_back(address_of(member, member.id == status.self));
    out.replicas.push_back(static_cast<std::int32_t>(member.id.value));
    (live ? out.in_sync : out.offline).push_back(out.replicas.back());
  }
  const auto addresses = co_await when_all(std::move(lookups));
  for (const std::optional<NodeAddress>& node : addresses) {
    if (!node) continue;
    out.nodes.push_back(complete(*node));
    if (std::cmp_equal(node->id, status.leader.value)) out.leader = node->id;
  }
  co_return out;
}

}  // namespace queen::kafka
