// Visits the dead letters that may match a filter, by the narrowest key that the filter gives.
#pragma once

#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "query/store_scan.h"

namespace queen::query {

struct DeadLetterScan {
  // Few are read at a time, because they may be large, and apply waits for the store's lock.
  static constexpr std::size_t kRowsPerLock = 128;

  const store::SharedStore& rows;
  std::string_view tenant;
  std::optional<std::string_view> queue = {};
  // These two count only with a queue.
  std::optional<std::string_view> partition = {};
  std::span<const Uuid> ids = {};  // sorted

  // `visit` is that of RowScan, and must not end the scan. It may get dead letters of other partitions.
  void run(const auto& visit) const {
    if (queue && !ids.empty()) return visit_ids(ids, visit);
    if (queue && partition) return visit_ids(ids_in_partition(), visit);

    const Bytes prefix = queue ? store::kDlq.prefix(tenant, *queue) : store::kDlq.prefix(tenant);
    RowScan(rows, store::kDlq, prefix, kRowsPerLock).run(visit);
  }

  std::vector<Uuid> ids_in_partition() const {
    std::vector<Uuid> found;
    const std::optional<Pid> pid = store::pid_of(rows.read(), tenant, *queue, *partition);
    if (pid)
      each_row(
          rows, store::kDlqByPos, store::kDlqByPos.prefix(*pid),
          [&found](const std::vector<Uuid>& some) { found.insert(found.end(), some.begin(), some.end()); });
    return found;
  }

  void visit_ids(std::span<const Uuid> wanted, const auto& visit) const {
    for (std::size_t at = 0; at < wanted.size();) {
      const auto view = rows.read();
      for (std::size_t step = 0; step < kRowsPerLock && at < wanted.size(); ++step, ++at) {
        if (at > 0 && wanted[at] == wanted[at - 1]) continue;
        const Bytes key = store::kDlq.key(tenant, *queue, wanted[at]);
        if (const auto value = view->find(store::kDlq.keyspace, key))
          store::kDlq.visit_one(view, visit, key, *value);
      }
    }
  }
};

}  // namespace queen::query
