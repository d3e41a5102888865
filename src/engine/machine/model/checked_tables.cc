#include "machine/model/checked_tables.h"

#include <algorithm>

#include "base/hash.h"
#include "base/text.h"
#include "machine/model/system_namespaces.h"
#include "store/schema/tables.h"
#include "wire/json.h"

namespace queen::machine {
namespace {

std::string checked_tables_prefix(std::string_view queue) {
  return std::string(kCheckedPrefix) + hex_lower(xxh3_128(queue).view()) + ":";
}

}  // namespace

std::string checked_table_key(std::string_view queue, std::string_view producer) {
  return checked_tables_prefix(queue) + hex_lower(xxh3_128(producer).view());
}

std::string last_check_key(std::string_view connector) {
  return std::string(kCheckedPrefix).append("source:").append(connector);
}

CheckedTable as_of(CheckedTable table, const LastCheck& last) {
  if (!table.is_in_doubt && last.epoch == table.epoch)
    table.checked_before = std::max(table.checked_before, last.at);
  if (!table.periods.empty() && table.periods.back().to == 0) table.periods.back().to = table.checked_before;
  return table;
}

std::vector<CheckedTable> checked_tables(const store::View& view, std::string_view tenant,
                                         std::string_view queue) {
  // The rows of a deleted source expire. They count only until another source takes its place.
  std::vector<CheckedTable> tables, of_deleted_sources;
  const Bytes prefix = store::kKv.prefix(tenant, kConnectorsNamespace) + checked_tables_prefix(queue);
  store::kKv.each(view, prefix, [&](const store::Stored<store::KvKey, store::KvRow>& entry) {
    const store::KvRow row = entry.row();
    if (auto table = wire::from_json<CheckedTable>(row.value, "a checked table"))
      (row.expires_at ? of_deleted_sources : tables).push_back(*std::move(table));
    return tables.size() < 2;
  });
  if (tables.empty() && !of_deleted_sources.empty())
    tables.push_back(std::ranges::max(of_deleted_sources, {}, &CheckedTable::checked_before));

  for (CheckedTable& table : tables) {
    const std::string key = last_check_key(table.connector);
    const auto row = store::kKv.try_get(view, {tenant, kConnectorsNamespace, key}).value_or(std::nullopt);
    const auto last = wire::from_json<LastCheck>(row ? row->value : "{}", "the last check");
    table = as_of(std::move(table), last.value_or(LastCheck()));
  }
  return tables;
}

}  // namespace queen::machine
