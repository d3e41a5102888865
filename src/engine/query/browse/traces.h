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
  std::optional<std::string> queue, partition;  // empty if the partition does not exist
  std::string transaction_id;
  store::TraceRow row;
};
struct TracePage {
  std::vector<TraceEvent> events;  // newest first
  std::uint64_t total = 0;
  bool ended_early = false;  // the page was cut at PageRange::bytes_max
};
struct TraceName {
  std::string name;
  std::uint64_t traces = 0, messages = 0;
  std::int64_t last_seen = 0;
};
struct TraceNamesPage {
  std::vector<TraceName> names;  // ascending
  std::uint64_t total = 0;
};

// Thread-safe. Methods scan the store (store_scan.h), so do not call them on a connection thread.
class Traces {
 public:
  explicit Traces(const store::SharedStore& store) : store_(store) {}

  // Returns the partition whose number or UUID is `text`.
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
