#include "catalog/sink_rows.h"

#include <algorithm>
#include <set>

#include "broker/query/state/kv_reads.h"
#include "machine/model/sink_keys.h"

namespace queen::catalog {

// The sink's documents never expire, except leases, so no clock is passed.
std::optional<store::KvRow> SinkRows::find(const std::string& key) const {
  const broker::KvListQuery query{
      .ns = std::string(machine::kSinkNamespace), .prefix = key, .after = "", .limit = 1};
  auto page = broker::KvReads(broker_.queries().state()).list(tenant_, query, 0);
  if (page.rows.empty() || page.rows[0].key != key) return std::nullopt;
  return std::move(page.rows[0].row);
}

Result<std::optional<CommitPointer>> SinkRows::pointer(const std::string& queue) const {
  const auto row = find(sink::committed_key(sink_, queue));
  if (!row) return std::optional<CommitPointer>();
  auto committed = sink::parse_committed(row->value);
  if (!committed) return std::move(committed).error();
  return std::optional(CommitPointer{*std::move(committed), row->created});
}

std::vector<std::string> SinkRows::live_queues() const {
  std::vector<std::string> names;
  for (const auto& queue : broker_.admin().queues(tenant_, broker::QueueDetail::names).queues)
    names.push_back(queue.name);
  return names;
}

std::vector<std::string> SinkRows::committed_queues() const {
  broker::KvListQuery query{.ns = std::string(machine::kSinkNamespace),
                            .prefix = "s3:" + sink_ + ":",
                            .after = "",
                            .limit = 1000,
                            .values = false};
  std::set<std::string> keys;
  std::vector<std::string> names = live_queues();
  for (bool more = true; more;) {
    const auto page = broker::KvReads(broker_.queries().state()).list(tenant_, query, 0);
    for (const broker::KvListed& row : page.rows) {
      query.after = row.key;
      const std::string_view rest = std::string_view(row.key).substr(query.prefix.size());
      if (!rest.ends_with(":committed")) continue;
      keys.insert(row.key);
      names.push_back(percent_decode(rest.substr(0, rest.find(':')), PlusIs::plus));
    }
    more = page.truncated;
  }
  std::erase_if(names, [&](const std::string& name) {
    return !is_utf8(name) || !keys.contains(sink::committed_key(sink_, name));
  });
  std::ranges::sort(names);
  names.erase(std::unique(names.begin(), names.end()), names.end());
  return names;
}

std::map<std::string, std::uint64_t> SinkRows::unacknowledged_losses() const {
  broker::KvListQuery query{
      .ns = std::string(machine::kSinkNamespace), .prefix = sink::loss_count_prefix(sink_), .after = ""};
  sink::LossCounts counts;
  for (bool more = true; more;) {
    const auto page = broker::KvReads(broker_.queries().state()).list(tenant_, query, 0);
    for (const broker::KvListed& row : page.rows) {
      query.after = row.key;
      counts.add(row.key, row.row.value);
    }
    more = page.truncated;
  }
  return counts.unacknowledged();
}

}  // namespace queen::catalog
