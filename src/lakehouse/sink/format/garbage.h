// Decides which objects of a queue nothing will ever refer to again (docs/formats/maintenance.md, "Sweep").
// Every key has the number of a window, and a later window refers only to what an earlier one does and to
// keys with higher numbers. So a decision stays true, and a former owner may act on it late. No I/O.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

#include "sink/format/inventory.h"

namespace queen::sink {

// Nothing is garbage until a keep_from_*() call says so. Holds a hash of each kept key; a collision only
// keeps an object. Not thread-safe.
class Garbage {
 public:
  explicit Garbage(const LakePath& path);

  // Selects the table's metadata files before the snapshot `current`, and its other files before `oldest`.
  // The caller must keep() the manifests of `oldest`.
  void keep_from_snapshot(std::uint64_t oldest, std::uint64_t current);
  // Selects what the inventory stored at `key` has replaced. The caller must keep() the files of its pages.
  void keep_from_inventory(const std::string& key, const Inventory& inventory);
  // Selects the parts of checkpoints before `from_k`.
  void keep_from_checkpoint(std::uint64_t from_k);
  void keep(std::string_view key);

  // The prefixes to list.
  std::vector<std::string> folders() const;
  // `key` is untrusted.
  bool contains(std::string_view key) const;

 private:
  struct Rule {
    std::string folder, name_start, name_end;
    std::uint64_t first = 0, end = 0;  // of the number that follows `name_start`
  };

  std::string objects_, sidecar_;  // see queue_prefixes()
  std::vector<Rule> rules_;
  std::unordered_set<std::uint64_t> kept_;
};

}  // namespace queen::sink
