// Chooses the partition of a message that is written to a Kafka topic without naming one.
//
// For a numbered topic, machine/model/numbered_topic.h has the rules. In a keyed topic such a message goes to
// the partition of its key, as a Kafka record does, and stays in Default if it has none. Place a message
// before checking grants and quotas, which apply to the partition that it gets.
#pragma once

#include <span>

#include "broker/pipeline/push_encoder.h"
#include "json/reader.h"

namespace queen::request {

// What happens to a message whose partition a numbered topic refuses.
enum class NewNames : bool { refused_by_planner, count_as_keys };

// Serves one request. It reads the store, so the caller must not hold the store lock.
class TopicPlacement {
 public:
  // The arguments outlive it.
  TopicPlacement(const store::SharedStore& rows, std::string_view tenant,
                 NewNames new_names = NewNames::refused_by_planner)
      : rows_(rows), tenant_(tenant), new_names_(new_names) {}

  // Returns the message's partition, or nullopt if it keeps `partition`. `payload` is not encrypted.
  std::optional<std::string> partition_for(std::string_view queue, std::string_view partition,
                                           BytesView payload);
  // Sets the partition of each item. New names are stored in `arena`.
  void place(std::span<broker::PushItem> items, StringArena& arena);

 private:
  const store::SharedStore& rows_;
  const std::string_view tenant_;
  const NewNames new_names_;
  std::string queue_;  // of the last lookup
  std::optional<store::TopicRow> topic_;
};

}  // namespace queen::request
