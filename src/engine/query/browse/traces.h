// Lists message traces.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "query/page_range.h"
#include "store/schema/tables.h"
#include "store/store.h"

namespace queen::query {

struct TraceEvent {
  std::optional<Pid> pid;
  // Where the traced message is; empty if its partition does not exist.
  std::optional<std::string> queue, partition;
  std::string transaction_id;
  store::TraceRow row;
};
struct TracePage {
  std::vector<TraceEvent> events;  // newest first
  std::uint64_t total = 0;
  // The page has fewer events than requested, because it reached its limit in bytes.
  bool ended_early = false;
};
struct TraceName {
  std::string name;
  std::uint64_t traces = 0, messages = 0;
  std::int64_t last_seen = 0;
};
struct TraceNamesPage {
  std::vector<TraceName> names;  // sorted by name
  std::uint64_t total = 0;
};

// Lists the trace events of messages. Thread-safe. Methods scan the store (store_scan.h), so do not call them
// on a thread that serves connections.
class Traces {
 public:
  explicit Traces(const store::SharedStore& store) : store_(store) {}

  // Returns the tenant's partition whose numeric id or UUID is `text`, if any.
  std::optional<Pid> partition(const std::string& tenant, std::string_view text) const;
  TracePage of_message(const std::string& tenant, Pid pid, const std::string& transaction_id,
                       const PageRange& range) const;
  TracePage by_name(const std::string& tenant, const std::string& name, const PageRange& range) const;
  TraceNamesPage names(const std::string& tenant, const PageRange& range) const;

 private:
  template <class Key, class Row>
  TracePage page(const store::Table<Key, Row>& table, BytesView prefix, const PageRange& range) const;
  TraceName name_summary(const std::string& tenant, const std::string& name, const Visibility& visible) const;

  const store::SharedStore& store_;
};

}  // namespace queen::query
