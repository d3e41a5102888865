#include "query/state/state_reads.h"

#include "machine/model/encryption.h"
#include "machine/model/row_lookup.h"
#include "machine/model/upgrade.h"
#include "query/state/queue_names.h"
#include "query/store_scan.h"

namespace queen::query {

bool StateReads::upgrade_complete() const {
  return machine::upgrade_complete(store_.read());
}

bool StateReads::upgrade_confirmed() const {
  return machine::upgrade_confirmed(store_.read());
}

std::optional<RequestError> StateReads::require_upgrade_complete(std::string_view feature) const {
  return machine::require_upgrade_complete(store_.read(), feature);
}

std::optional<store::QueueRow> StateReads::queue_options(std::string_view tenant,
                                                         std::string_view queue) const {
  const auto view = store_.read();
  const store::QueueRow* row = machine::detail::queue_row(view, tenant, queue);
  return row != nullptr ? std::optional(*row) : std::nullopt;
}

std::optional<std::vector<StateReads::Pause>> StateReads::pauses(std::string_view tenant,
                                                                 std::string_view queue) const {
  const auto view = store_.read();
  const store::QueueRow* row = machine::detail::queue_row(view, tenant, queue);
  if (row == nullptr) return std::nullopt;

  std::vector<Pause> out;
  if (row->pauses.queue)
    out.push_back({.group = std::nullopt, .partition = std::nullopt, .at_us = *row->pauses.queue});
  for (const auto& [group, at] : row->pauses.groups)
    out.push_back({.group = group, .partition = std::nullopt, .at_us = at});
  for (const auto& [pid, at] : row->pauses.partitions) {
    if (!view->partition(pid)) continue;
    out.push_back({.group = std::nullopt, .partition = std::string(view->partition_name(pid)), .at_us = at});
  }
  return out;
}

std::optional<StateReads::Holds> StateReads::holds(std::string_view tenant, std::string_view queue,
                                                   const std::optional<std::string>& group,
                                                   std::size_t limit) const {
  if (machine::detail::queue_row(store_.read(), tenant, queue) == nullptr) return std::nullopt;

  Holds out;
  const auto visit = [&](const store::View& view, Pid pid, const store::Partition& partition) {
    view.each_cursor(pid, [&](const store::Group& owner, const store::CursorRow& cursor) {
      if (!cursor.held() || (group && *group != owner.name.view())) return true;
      ++out.total;
      if (out.total > limit) return true;

      const std::int64_t oldest = store::first_readable(view, partition);
      const std::int64_t unread = partition.last_offset + 1 - std::max(cursor.committed + 1, oldest);
      const auto redriven = static_cast<std::int64_t>(cursor.redrive ? cursor.redrive->waiting : 0);
      out.first.push_back({.group = owner.name.str(),
                           .partition = std::string(view.partition_name(pid)),
                           .offset = cursor.held_offset(),
                           .retained = cursor.on_redriven() || cursor.held_offset() >= oldest,
                           .messages = std::max<std::int64_t>(unread, 0) + redriven,
                           .failure = cursor.failure});
      return true;
    });
    return true;
  };
  PartitionScan scan(store_, tenant, queue);
  scan.visit_only(PartitionScan::Only::held);
  scan.run(visit);
  return out;
}

std::string StateReads::queue_name(std::string_view tenant, const Uuid& id) const {
  return names_ != nullptr ? names_->find(store_, tenant, id) : QueueNames().find(store_, tenant, id);
}

bool StateReads::encrypts(std::string_view tenant, std::string_view queue) const {
  return machine::is_encrypted(store_.read(), tenant, queue);
}

std::optional<Bytes> StateReads::flag(std::string_view name) const {
  return store::kFlags.get(store_.read(), name);
}

std::optional<store::QuotaRow> StateReads::quota(store::QuotaKind kind, std::string_view tenant) const {
  return store::kQuotas.get(store_.read(), {kind, tenant});
}

std::vector<std::pair<std::string, store::QuotaRow>> StateReads::quotas(store::QuotaKind kind) const {
  std::vector<std::pair<std::string, store::QuotaRow>> out;
  each_row(
      store_, store::kQuotas, store::kQuotas.prefix(kind),
      [&](store::QuotaKey key, const store::QuotaRow& row) { out.emplace_back(std::move(key.tenant), row); });
  return out;
}

std::optional<store::EphemeralRow> StateReads::ephemeral(std::string_view tenant,
                                                         std::string_view queue) const {
  return store::kEphConfig.get(store_.read(), {tenant, queue});
}

std::vector<std::pair<std::string, store::EphemeralRow>> StateReads::ephemerals(
    std::string_view tenant) const {
  std::vector<std::pair<std::string, store::EphemeralRow>> out;
  store::kEphConfig.each(store_.read(), store::kEphConfig.prefix(tenant),
                         [&](store::QueueKey key, const store::EphemeralRow& row) {
                           out.emplace_back(std::move(key.queue), row);
                         });
  return out;
}

}  // namespace queen::query
