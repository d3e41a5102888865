// Lists KV namespaces and keys for the console.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "query/state/state_reads.h"
#include "store/schema/rows.h"

namespace queen::query {

struct KvNamespace {
  std::string name;
  std::uint64_t keys = 0;  // includes expired keys that are not swept yet
};
struct KvListQuery {
  std::string ns, prefix;
  std::string after;          // keys above it only; empty = from the start
  std::uint32_t limit = 100;  // at least 1
  bool include_expired = false;
  bool values = true;  // if false, values are omitted and not counted in `bytes`
  std::function<bool(std::string_view key)> keep{};  // if set, only the keys that it accepts are listed
};
struct KvListed {
  std::string key;
  store::KvRow row;
  bool expired = false;
};
struct KvListPage {
  std::vector<KvListed> rows;  // in byte order of their keys
  bool truncated = false;      // more keys follow
  std::uint64_t bytes = 0;     // of the page's keys and values
};

// Thread-safe. Methods scan the store (store_scan.h), so do not call them on a connection thread. A page is a
// snapshot only if it is read within one step of the scan.
class KvReads {
 public:
  explicit KvReads(const StateReads& state) : store_(state.rows()) {}

  // Returns the namespaces in byte order. If `keep` is set, only the keys that it accepts count.
  std::vector<KvNamespace> namespaces(
      const std::string& tenant,
      const std::function<bool(std::string_view ns, std::string_view key)>& keep = {}) const;
  // Expiry is evaluated at `wall_us` or the last applied timestamp, whichever is later. A page also ends with
  // the row that takes it to 4 MiB.
  KvListPage list(const std::string& tenant, const KvListQuery& query, std::int64_t wall_us) const;

 private:
  const store::SharedStore& store_;
};

}  // namespace queen::query
