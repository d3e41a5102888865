// A view that buffers counter updates for one entry, so that each counter is written once. Other writes pass
// through. Scans of `counters` do not see the buffer and must not use this view. The underlying view
// must not change except through this one.
// A row whose key the store cannot hold is not written; take_invalid_key() reports it.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/result.h"
#include "base/table_hash.h"
#include "store/schema/rows.h"
#include "store/view.h"

namespace queen::machine::detail {

// What the effects on a partition need to know about its queue. The effects of an entry mostly concern the
// same queue, so CoalescingView decodes its rows and builds its keys once.
struct QueueState {
  struct Group {
    std::string name;
    std::int64_t subscription_start_us = 0;
    Bytes pending_prefix;
  };
  struct CounterKeys {
    Bytes pushed, retained_bytes, last_push_us;
  };

  std::string tenant, name;
  std::uint64_t id = 0;                // see queue_id()
  std::optional<store::QueueRow> row;  // nullopt if the queue does not exist
  CounterKeys counters;

  // Errors: corrupt.
  static Result<QueueState> load(const store::View& view, std::string_view tenant, std::string_view name);
  // Returns the registered groups in key order, reading them on the first call. Errors: corrupt.
  Result<const std::vector<Group>*> groups(const store::View& view) const;

 private:
  mutable std::optional<std::vector<Group>> groups_;
};

// Observes every write to the `pending` keyspace.
class PendingWatch {
 public:
  virtual ~PendingWatch() = default;
  virtual void pending(BytesView key, std::int64_t ready_at) = 0;
};

class CoalescingView final : public store::View {
 public:
  // `watch` may be null. Otherwise it must outlive the view.
  explicit CoalescingView(store::View& under, PendingWatch* watch = nullptr) : under_(under), watch_(watch) {}

  // Returns the state of a queue, which is valid until the next call or change of a queue or group. Errors:
  // corrupt.
  Result<const QueueState*> queue(std::string_view tenant, std::string_view name) {
    if (queue_ && queue_->name == name && queue_->tenant == tenant) return &*queue_;
    auto loaded = QueueState::load(under_, tenant, name);
    if (!loaded) return loaded.error();
    return &queue_.emplace(std::move(*loaded));
  }

  std::optional<BytesView> find(store::Keyspace keyspace, BytesView key) const override {
    if (keyspace != store::Keyspace::counters) return under_.find(keyspace, key);
    const auto found = counters_.find(key);
    if (found == counters_.end() || !found->second) return under_.find(keyspace, key);
    return *found->second;
  }
  void put(store::Keyspace keyspace, BytesView key, BytesView value) override {
    if (key.empty() || key.size() > store::kKeyBytesMax) {
      invalid_key_ = InvalidKey{keyspace, key.size()};
      return;
    }
    if (keyspace == store::Keyspace::counters) {
      hold(key, Bytes(value));
      return;
    }
    changing(keyspace);
    under_.put(keyspace, key, value);
    if (watch_ == nullptr || keyspace != store::Keyspace::pending) return;
    if (const auto ready_at = store::decode_i64_row(value)) watch_->pending(key, *ready_at);
  }
  bool erase(store::Keyspace keyspace, BytesView key) override {
    changing(keyspace);
    const bool held = keyspace == store::Keyspace::counters && hold(key, std::nullopt);
    return under_.erase(keyspace, key) || held;
  }
  void scan(store::Keyspace keyspace, BytesView prefix, BytesView from, const Visit& visit) const override {
    under_.scan(keyspace, prefix, from, visit);
  }
  std::optional<Row> last_at_or_below(store::Keyspace keyspace, BytesView prefix,
                                      BytesView to) const override {
    return under_.last_at_or_below(keyspace, prefix, to);
  }

  // Writes the buffered counters to the underlying view, in unspecified order.
  void flush() {
    for (const auto& [key, value] : counters_)
      if (value) under_.put(store::Keyspace::counters, key, *value);
    counters_.clear();
    undo_.clear();
  }

  struct InvalidKey {
    store::Keyspace keyspace{};
    std::size_t bytes = 0;
  };
  // Returns the last key that put() skipped since the previous call, if any.
  std::optional<InvalidKey> take_invalid_key() { return std::exchange(invalid_key_, std::nullopt); }

  // Like store::Overlay's savepoint() and rollback(), for the buffered counters.
  void savepoint() { undo_.clear(); }
  void rollback() {
    queue_.reset();
    for (; !undo_.empty(); undo_.pop_back()) *undo_.back().first = std::move(undo_.back().second);
  }

 private:
  using Held = std::optional<Bytes>;  // nullopt: the underlying view has the current value

  void changing(store::Keyspace keyspace) {
    if (keyspace == store::Keyspace::queues || keyspace == store::Keyspace::groups) queue_.reset();
  }
  // Returns whether a value was already buffered.
  bool hold(BytesView key, Held value) {
    const auto found = counters_.find(key);
    Held& held = found != counters_.end() ? found->second : counters_[Bytes(key)];
    undo_.emplace_back(&held, std::exchange(held, std::move(value)));
    return undo_.back().second.has_value();
  }

  store::View& under_;
  PendingWatch* watch_;
  std::unordered_map<Bytes, Held, TableHash, std::equal_to<>> counters_;
  std::vector<std::pair<Held*, Held>> undo_;  // elements of an unordered_map do not move
  std::optional<InvalidKey> invalid_key_;
  std::optional<QueueState> queue_;  // the last one asked for
};

}  // namespace queen::machine::detail
