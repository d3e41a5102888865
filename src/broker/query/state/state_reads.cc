#include "broker/query/state/state_reads.h"

#include "base/invariant.h"
#include "broker/query/state/queue_names.h"
#include "broker/query/store_scan.h"
#include "machine/model/row_lookup.h"

namespace queen::broker {
namespace {

using store::Keyspace;

template <class Row>
std::optional<Row> read(const store::Store& store, Keyspace keyspace, const Bytes& key) {
  const auto store_lock = store.read_lock();
  return find_row<Row>(store, keyspace, key);
}

}  // namespace

std::optional<RequestError> StateReads::require_data_version(std::string_view feature,
                                                             std::uint32_t needed) const {
  const auto store_lock = store_.read_lock();
  return machine::detail::require_data_version(store_, feature, needed);
}

std::optional<std::vector<StateReads::Pause>> StateReads::pauses(std::string_view tenant,
                                                                 std::string_view queue) const {
  const auto store_lock = store_.read_lock();
  const store::QueueRow* row = machine::detail::queue_row(store_, tenant, queue);
  if (row == nullptr) return std::nullopt;
  std::vector<Pause> out;
  if (row->pauses.queue) out.push_back({std::nullopt, std::nullopt, *row->pauses.queue});
  for (const auto& [group, at] : row->pauses.groups) out.push_back({group, std::nullopt, at});
  for (const auto& [pid, at] : row->pauses.partitions)
    if (store_.partition(pid)) out.push_back({std::nullopt, std::string(store_.partition_name(pid)), at});
  return out;
}

std::string StateReads::queue_name(std::string_view tenant, const Uuid& id) const {
  return names_ != nullptr ? names_->find(store_, tenant, id) : QueueNames().find(store_, tenant, id);
}

bool StateReads::encrypts(std::string_view tenant, std::string_view queue) const {
  const auto store_lock = store_.read_lock();
  const store::QueueRow* row = machine::detail::queue_row(store_, tenant, queue);
  return row && row->encryption_enabled;
}

std::optional<Bytes> StateReads::flag(std::string_view name) const {
  const auto store_lock = store_.read_lock();
  const auto bytes = store_.get(Keyspace::flags, store::kFlags.key(name));
  if (!bytes) return std::nullopt;
  return intact(store::decode_bytes_row(*bytes));
}

std::optional<store::QuotaRow> StateReads::quota(store::QuotaKind kind, std::string_view tenant) const {
  return read<store::QuotaRow>(store_, Keyspace::quotas, store::kQuotas.key(kind, tenant));
}

std::vector<std::pair<std::string, store::QuotaRow>> StateReads::quotas(store::QuotaKind kind) const {
  std::vector<std::pair<std::string, store::QuotaRow>> out;
  each_row(store_, Keyspace::quotas, store::kQuotas.prefix(kind), [&](BytesView key, BytesView value) {
    auto name = intact(store::kQuotas.parse(key));
    out.emplace_back(std::move(name.tenant), decode_row<store::QuotaRow>(value));
    return true;
  });
  return out;
}

std::optional<store::EphemeralRow> StateReads::ephemeral(std::string_view tenant,
                                                         std::string_view queue) const {
  return read<store::EphemeralRow>(store_, Keyspace::eph_config, store::kEphConfig.key(tenant, queue));
}

std::vector<std::pair<std::string, store::EphemeralRow>> StateReads::ephemerals(
    std::string_view tenant) const {
  std::vector<std::pair<std::string, store::EphemeralRow>> out;
  const auto store_lock = store_.read_lock();
  store_.scan(Keyspace::eph_config, store::kEphConfig.prefix(tenant), {},
              [&](BytesView key, BytesView value) {
                auto name = store::kEphConfig.parse(key);
                auto row = store::EphemeralRow::decode(value);
                INVARIANT(name && row, "a row of eph_config does not decode");
                out.emplace_back(std::move(name->queue), std::move(*row));
                return true;
              });
  return out;
}

}  // namespace queen::broker
