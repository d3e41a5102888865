// Names the Queen partitions of the records without a key in a keyed topic. For keys, see
// request/key_names.h.
#pragma once

#include <vector>

#include "kafka/call.h"

namespace queen::kafka {

// Serves one batch. It reads the store, so the caller must not hold the store lock.
class KeylessNames {
 public:
  // Both arguments outlive it.
  KeylessNames(const Call& call, std::string_view topic) : call_(call), topic_(topic) {}

  // Appends the name of a partition. Records take turns among several.
  void append(Bytes& out);

 private:
  std::vector<std::uint64_t> partitions() const;

  const Call& call_;
  const std::string_view topic_;
  std::vector<std::uint64_t> numbers_;  // empty before the first record
  std::uint64_t turn_ = 0;
};

}  // namespace queen::kafka
