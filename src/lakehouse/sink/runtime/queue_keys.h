// Finds the queue of a KV row that the broker, a source or an operator writes for the queue's task.
#pragma once

#include <array>
#include <string>
#include <unordered_map>

#include "latest_format/documents.h"
#include "machine/model/checked_tables.h"
#include "machine/model/sink_keys.h"
#include "sink_format/layout.h"

namespace queen::sink {

// A key cannot be parsed, because it may have only a hash of the queue's name.
class QueueKeys {
 public:
  explicit QueueKeys(std::string sink) : sink_(std::move(sink)) {}

  void add(const std::string& queue) {
    for (std::string& key : keys_of(queue)) queues_.emplace(std::move(key), queue);
  }
  void remove(const std::string& queue) {
    for (const std::string& key : keys_of(queue)) queues_.erase(key);
  }
  // Returns null for any other row.
  const std::string* queue_of(const std::string& key) const {
    auto found = queues_.find(key);
    if (found == queues_.end()) found = queues_.find(family_of(key));
    return found != queues_.end() ? &found->second : nullptr;
  }

 private:
  // A queue may have many rows of one kind, which differ after their last colon.
  static std::string family_of(const std::string& key) { return key.substr(0, key.rfind(':') + 1); }

  std::array<std::string, 5> keys_of(const std::string& queue) const {
    return {table_policy_key(queue), columns_key(queue), latest::request_key(queue),
            machine::tombstone_prefix(sink_, queue), family_of(machine::checked_table_key(queue, ""))};
  }

  const std::string sink_;
  std::unordered_map<std::string, std::string> queues_;
};

}  // namespace queen::sink
