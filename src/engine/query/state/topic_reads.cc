#include "query/state/topic_reads.h"

#include "machine/model/row_lookup.h"
#include "query/store_scan.h"

namespace queen::query {
namespace {

constexpr Uuid kOffsetsTopicId{{0, 0, 0, 0, 0, 0, 0x70, 0, 0x80, 0, 0, 0, 0, 0, 0, 2}};

Topic offsets_topic() {
  return {{}, std::string(machine::kOffsetsTopic), kOffsetsTopicId, true};
}

}  // namespace

std::optional<Topic> TopicReads::find(std::string_view name) const {
  if (name == machine::kOffsetsTopic) return offsets_topic();
  return machine::find_topic(state_.rows().read(), tenant_, name);
}

std::optional<Topic> TopicReads::find(const Uuid& id) const {
  if (id == kOffsetsTopicId) return offsets_topic();
  auto topic = find(state_.queue_name(tenant_, id));
  if (topic && topic->id != id) topic.reset();
  return topic;
}

std::vector<Topic> TopicReads::all() const {
  std::vector<Topic> topics{offsets_topic()};
  each_queue(state_.rows(), tenant_, [&](const store::View& view, const store::QueueKey& key) {
    if (auto topic = machine::find_topic(view, tenant_, key.queue)) topics.push_back(std::move(*topic));
  });
  return topics;
}

std::vector<std::pair<std::string, store::GroupLimits>> TopicReads::group_limits(
    std::string_view group) const {
  std::vector<std::pair<std::string, store::GroupLimits>> limits;
  each_queue(state_.rows(), tenant_, [&](const store::View& view, const store::QueueKey& key) {
    const store::QueueRow* row = machine::detail::queue_row(view, tenant_, key.queue);
    const store::GroupLimits* own = row != nullptr ? row->own_limits_of(group) : nullptr;
    if (own != nullptr && machine::is_topic_name(key.queue)) limits.emplace_back(key.queue, *own);
  });
  return limits;
}

std::set<std::pair<std::string, std::int32_t>> TopicReads::pending_offsets(std::string_view group) const {
  std::set<std::pair<std::string, std::int32_t>> pending;
  if (group.empty()) return pending;
  each_row(state_.rows(), store::kStaged, store::kStaged.prefix(tenant_, group),
           [&](const store::StagedRow& row) {
             for (const store::StagedOffset& offset : row.offsets)
               pending.emplace(row.topic, offset.partition);
           });
  return pending;
}

std::optional<store::TransactorRow> TopicReads::transactor(std::string_view transactional_id) const {
  return store::kTransactors.get(state_.rows().read(), {tenant_, transactional_id});
}

}  // namespace queen::query
