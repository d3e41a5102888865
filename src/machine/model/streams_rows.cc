#include "machine/model/streams_rows.h"

#include <algorithm>

#include "base/invariant.h"
#include "store/schema/keys.h"

namespace queen::machine::detail {
namespace {

using store::Keyspace;

// Returns the smallest key greater than every key with `prefix`, or an empty key if there is none.
Bytes prefix_successor(Bytes prefix) {
  while (!prefix.empty() && prefix.back() == '\xFF') prefix.pop_back();
  if (!prefix.empty()) prefix.back() = static_cast<char>(static_cast<unsigned char>(prefix.back()) + 1);
  return prefix;
}

}  // namespace

std::vector<Bytes> streams_state_of(const store::View& view, Pid pid, std::size_t limit) {
  std::vector<Bytes> found;
  Bytes from;
  bool more = limit > 0;
  while (more) {
    Bytes next;
    view.scan(Keyspace::streams_state, {}, from, [&](BytesView key, BytesView) {
      const auto name = store::parse_streams_state_key(key);
      INVARIANT(name.has_value(), "a key of streams_state is damaged");
      if (name->pid == pid) {
        found.emplace_back(key);
        return found.size() < limit;
      }
      // Seek to the partition's rows in this query, or to the next query if the scan is past them.
      next = name->pid < pid ? store::streams_state_prefix(name->query_id, pid)
                             : prefix_successor(store::streams_state_prefix(name->query_id));
      return false;
    });
    more = !next.empty() && found.size() < limit;
    from = std::move(next);
  }
  return found;
}

}  // namespace queen::machine::detail
