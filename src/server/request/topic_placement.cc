#include "request/topic_placement.h"

#include "base/message_content.h"
#include "machine/model/numbered_topic.h"
#include "request/key_names.h"
#include "request/names.h"

namespace queen::request {

static_assert(machine::NumberedTopic::kUnnamed == kDefaultPartition);

std::optional<std::string> TopicPlacement::partition_for(std::string_view queue, std::string_view partition,
                                                         BytesView payload) {
  const bool is_unnamed = partition == kDefaultPartition;
  if (!is_unnamed && new_names_ == NewNames::refused_by_planner) return std::nullopt;
  if (queue != queue_) {
    queue_ = queue;
    topic_ = machine::placing_topic(rows_.read(), tenant_, queue);
  }
  if (!topic_) return std::nullopt;

  if (const auto key = is_unnamed ? MessageContent::of(payload).key : std::nullopt) {
    if (!topic_->keyed) return machine::partition_of_key(*key, topic_->partitions);
    std::string name;
    KeyNames(rows_, tenant_, queue).append(name, *key);
    return name;
  }

  if (topic_->keyed) return std::nullopt;
  if (is_unnamed) return std::string(machine::NumberedTopic::kFirst);
  const auto view = rows_.read();
  const auto topic = machine::NumberedTopic::find(view, tenant_, queue);
  return topic ? std::optional(topic->partition_for(partition)) : std::nullopt;
}

void TopicPlacement::place(std::span<broker::PushItem> items, StringArena& arena) {
  for (broker::PushItem& item : items)
    if (auto name = partition_for(item.queue, item.partition, item.payload))
      item.partition = arena.emplace_front(*std::move(name));
}

}  // namespace queen::request
