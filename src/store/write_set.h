// The row changes of one entry, in the order in which they were made.
#pragma once

#include <algorithm>
#include <deque>
#include <memory_resource>
#include <optional>

#include "base/bytes.h"
#include "store/schema/keyspace.h"

namespace queen::store {

struct Write {
  Keyspace keyspace{};
  BytesView key;
  std::optional<BytesView> value;  // nullopt erases the row
};

// Owns the bytes of its writes, which never move. They are contiguous, because apply reads them in order.
class WriteSet {
 public:
  const std::pmr::deque<Write>& all() const { return writes_; }
  const Write& add(const Write& write) {
    Write& added = writes_.emplace_back(write);
    added.key = copy(write.key);
    if (write.value) added.value = copy(*write.value);
    return added;
  }
  void remove_last() { writes_.pop_back(); }

 private:
  static constexpr std::size_t kFirstChunkBytes = 2048;

  BytesView copy(BytesView bytes) {
    char* to = static_cast<char*>(memory_.allocate(std::max<std::size_t>(bytes.size(), 1), 1));
    return {to, bytes.copy(to, bytes.size())};
  }

  std::pmr::monotonic_buffer_resource memory_{kFirstChunkBytes};
  std::pmr::deque<Write> writes_{&memory_};
};

}  // namespace queen::store
