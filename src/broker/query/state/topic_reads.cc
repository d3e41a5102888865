#include "broker/query/state/topic_reads.h"

#include "broker/query/store_scan.h"

namespace queen::broker {
namespace {

constexpr Uuid kOffsetsTopicId{{0, 0, 0, 0, 0, 0, 0x70, 0, 0x80, 0, 0, 0, 0, 0, 0, 2}};

Topic offsets_topic() {
  return {{}, std::string(machine::kOffsetsTopic), kOffsetsTopicId, true};
}

}  // namespace

std::optional<Topic> TopicReads::find(std::string_view name) const {
  if (name == machine::kOffsetsTopic) return offsets_topic();
  const auto store_lock = state_.rows().read_lock();
  return machine::find_topic(state_.rows(), tenant_, name);
}

std::optional<Topic> TopicReads::find(const Uuid& id) const {
  if (id == kOffsetsTopicId) return offsets_topic();
  auto topic = find(state_.queue_name(tenant_, id));
  if (topic && topic->id != id) topic.reset();
  return topic;
}

std::vector<Topic> TopicReads::all() const {
  std::vector<Topic> topics{offsets_topic()};
  each_queue(state_.rows(), tenant_, [&](const std::string& name, BytesView) {
    if (auto topic = machine::find_topic(state_.rows(), tenant_, name)) topics.push_back(std::move(*topic));
    return true;
  });
  return topics;
}

std::set<std::pair<std::string, std::int32_t>> TopicReads::pending_offsets(std::string_view group) const {
  std::set<std::pair<std::string, std::int32_t>> pending;
  if (group.empty()) return pending;
  each_row(state_.rows(), store::Keyspace::staged, store::kStaged.prefix(tenant_, group),
           [&](BytesView, BytesView value) {
             const auto row = decode_row<store::StagedRow>(value);
             for (const store::StagedOffset& offset : row.offsets)
               pending.emplace(row.topic, offset.partition);
             return true;
           });
  return pending;
}

std::optional<store::TransactorRow> TopicReads::transactor(std::string_view transactional_id) const {
  const auto store_lock = state_.rows().read_lock();
  return find_row<store::TransactorRow>(state_.rows(), store::Keyspace::transactors,
                                        store::kTransactors.key(tenant_, transactional_id));
}

}  // namespace queen::broker
