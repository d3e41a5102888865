// The one definition of the data files that a lake holds as of a window: those of its inventory, if it has
// one, and the objects of the windows after that. The table, maintenance, loss detection and `queenctl lake`
// all use it. The caller does the I/O:
//
//   while (!files.done()) page = files.read(the object at files.next_key());
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"
#include "sink/format/inventory.h"

namespace queen::sink {

// Yields the pages in reverse lake order, newest first; the files within a page are in lake order. It needs
// no listing and holds one manifest and the inventory's root. Not thread-safe.
class LiveFiles {
 public:
  // Uses `k`, `t_end`, `manifest` and `inventory` of `head`. With `after_k` > 0, which must be at least the
  // inventory's `through_k`, it yields only the windows after that one.
  explicit LiveFiles(const Committed& head, std::uint64_t after_k = 0);

  bool done() const { return !root_due_ && k_ <= floor_k_ && pages_left_ == 0; }
  // Requires !done().
  const std::string& next_key() const;
  // `content` is the untrusted object at next_key(), or nullopt if there is none. The page may be empty.
  // Errors: not_found, corrupt; both name the key, and nothing has advanced.
  Result<FilePage> read(const std::optional<Bytes>& content);

  // The number of the window whose manifest next_key() is; 0 if it is a part of the inventory.
  std::uint64_t next_window() const { return root_due_ || k_ <= floor_k_ ? 0 : k_; }
  // Gives up on the windows that have not been read, and returns how many they are.
  std::uint64_t skip_windows();
  // The manifest that the last read() parsed, if it parsed one.
  const std::optional<Manifest>& window() const { return window_; }
  void release_window() { window_.reset(); }
  // Empty until the first read(), and if the lake has none.
  const Inventory& inventory() const { return inventory_; }

 private:
  Result<FilePage> read_root(std::string_view json);
  Result<FilePage> read_window(std::string_view json);

  std::uint64_t k_, floor_k_;
  std::int64_t t_end_max_;
  std::string manifest_key_, root_key_;
  bool root_due_;
  Inventory inventory_;
  std::size_t pages_left_ = 0;
  std::optional<Manifest> window_;
};

}  // namespace queen::sink
