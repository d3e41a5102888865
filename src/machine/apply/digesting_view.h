// A view that accumulates a checksum of all writes for digest_chain(). The checksum is independent of the
// order of the writes.
#pragma once

#include "store/integrity.h"
#include "store/store.h"

namespace queen::machine::detail {

class DigestingView final : public store::View {
 public:
  explicit DigestingView(store::Store& under) : under_(under) {}

  std::optional<BytesView> find(store::Keyspace keyspace, BytesView key) const override {
    return under_.find(keyspace, key);
  }
  void put(store::Keyspace keyspace, BytesView key, BytesView value) override {
    const std::uint64_t checksum = store::row_checksum(keyspace, key, value);
    sum_ += checksum;
    under_.put(keyspace, key, value, checksum);
  }
  bool erase(store::Keyspace keyspace, BytesView key) override {
    const bool was = under_.erase(keyspace, key);
    if (was) sum_ -= store::row_checksum(keyspace, key, {}) | 1;
    return was;
  }
  void scan(store::Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit) const override {
    under_.scan(keyspace, prefix, from, visit);
  }
  std::optional<Row> last_at_or_below(store::Keyspace keyspace, BytesView prefix,
                                      BytesView to) const override {
    return under_.last_at_or_below(keyspace, prefix, to);
  }

  std::uint64_t sum() const { return sum_; }

 private:
  store::Store& under_;
  std::uint64_t sum_ = 0;
};

}  // namespace queen::machine::detail
