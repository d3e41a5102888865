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
  std::uint64_t keys = 0;  // the keys in the namespace, including expired ones that are not deleted yet
};
struct KvListQuery {
  std::string ns, prefix;
  std::string after;          // only keys above this one are listed; empty = from the start
  std::uint32_t limit = 100;  // the most keys in a page; at least 1
  bool include_expired = false;
  bool values = true;  // if false, the listing has keys only, and values do not count towards its size
  std::function<bool(std::string_view key)> keep{};  // if set, only the keys that it accepts are listed
};
struct KvListed {
  std::string key;
  store::KvRow row;
  bool expired = false;
};
struct KvListPage {
  std::vector<KvListed> rows;  // in byte order of their keys
  bool truncated = false;      // more keys follow after this page
  std::uint64_t bytes = 0;     // the total size of the page's keys and values
};

// Lists KV namespaces and keys. Thread-safe. Methods scan the store (store_scan.h), so do not call them on a
// thread that serves connections. The scan releases the store's lock between batches of rows, so a page that
// spans batches is not a snapshot.
class KvReads {
 public:
  explicit KvReads(const StateReads& state) : store_(state.rows()) {}

  // Returns the tenant's KV namespaces in byte order, with their numbers of keys. If `keep` is set, only the
  // keys that it accepts count.
  std::vector<KvNamespace> namespaces(
      const std::string& tenant,
      const std::function<bool(std::string_view ns, std::string_view key)>& keep = {}) const;
  // Returns a page of KV entries, which ends at `query.limit` or with the entry that takes it to 4 MiB. Their
  // expiry is evaluated at `wall_us` or the last applied timestamp, whichever is later.
  KvListPage list(const std::string& tenant, const KvListQuery& query, std::int64_t wall_us) const;

 private:
  const store::SharedStore& store_;
};

}  // namespace queen::query
