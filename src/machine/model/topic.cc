#include "machine/model/topic.h"

#include <fmt/format.h>

#include <algorithm>
#include <ranges>

#include "base/strings.h"
#include "machine/model/row_lookup.h"

namespace queen::machine {
namespace {

constexpr std::string_view kInt64Max = "9223372036854775807";
constexpr std::string_view kBatchBytesConfig = "max.message.bytes", kBatchBytesDefault = "1048588";

// Most of these accept the values that Queen satisfies as it is. Every write is synced by a majority, which
// covers `flush.*`. Compaction keeps every record. The minimums of `segment.*` bound the number of files.
constexpr auto kTopicConfigRules = std::to_array<TopicConfigRule>({
    {kCleanupConfig, "delete", "delete|compact|compact,delete|delete,compact"},
    {"compression.type", "producer", "producer|uncompressed|gzip|snappy|lz4|zstd"},
    {"delete.retention.ms", "86400000"},
    {"flush.messages", "1", {}, 1},
    {"flush.ms", "0"},
    {"max.compaction.lag.ms", kInt64Max, {}, 1},
    {kBatchBytesConfig, kBatchBytesDefault, {}, 0, INT32_MAX},
    {"message.timestamp.after.max.ms", kInt64Max, kInt64Max},
    {"message.timestamp.before.max.ms", kInt64Max, kInt64Max},
    {"message.timestamp.type", "CreateTime", "CreateTime"},
    {"min.cleanable.dirty.ratio", "0.5", {}, 0, 1, true},
    {"min.compaction.lag.ms", "0"},
    {"min.insync.replicas", "1", {}, 1, INT16_MAX},  // the listener compares it with the majority
    {kPartitioningConfig, "number", "number|key"},
    {"retention.bytes", "-1", "-1"},
    {kRetentionConfig, "-1", {}, -1},
    {kSegmentBytesConfig, "1073741824", {}, 1 << 20, INT32_MAX},
    {kSegmentMsConfig, "604800000", {}, 60'000},
    {"unclean.leader.election.enable", "false", "false"},
});

bool rule_accepts(const TopicConfigRule& rule, std::string_view value) {
  if (!rule.choices.empty())
    return std::ranges::any_of(std::views::split(rule.choices, '|'),
                               [value](const auto& choice) { return std::ranges::equal(choice, value); });
  const auto within = [&rule]<class Number>(std::optional<Number> number) {
    return number && *number >= static_cast<Number>(rule.min) && *number <= static_cast<Number>(rule.max);
  };
  constexpr std::size_t kDigitsMax = 32;
  return value.size() <= kDigitsMax &&
         (rule.fractional ? within(to_number<double>(value)) : within(to_number<std::int64_t>(value)));
}

std::optional<store::TopicRow> topic_row(const store::View& view, const store::Queue& queue) {
  return store::kTopics.get(view, {queue.tenant, queue.name});
}

// A queue may have a million partitions, so this bisects instead of listing them.
std::int32_t count_numbers(const store::View& view, store::QueueId queue) {
  constexpr std::int32_t kProbed = 64;
  const auto exists = [&](std::int32_t number) {
    return view.find_partition(queue, std::to_string(number)).has_value();
  };
  std::int32_t highest = kProbed - 1;
  while (highest > 0 && !exists(highest)) --highest;
  for (std::int32_t absent = kTopicPartitionsMax; highest >= kProbed - 1 && absent - highest > 1;) {
    const std::int32_t middle = (highest + absent) / 2;
    (exists(middle) ? highest : absent) = middle;
  }
  return highest + 1;
}

}  // namespace

std::int64_t Topic::batch_bytes_max() const {
  return to_number<std::int64_t>(config(kBatchBytesConfig).value_or(kBatchBytesDefault)).value_or(0);
}

bool Topic::deletes() const {
  return config(kCleanupConfig) != "compact";
}

bool is_topic_name(std::string_view name) {
  return !name.empty() && name.size() <= 249 && name != "." && name != ".." && name != kOffsetsTopic &&
         is_alphanumeric_or(name, "._-");
}

std::optional<Topic> find_topic(const store::View& view, std::string_view tenant, std::string_view name) {
  const store::Queue* queue = view.find_queue(tenant, name);
  if (queue == nullptr || !queue->row) return std::nullopt;
  auto row = topic_row(view, *queue);
  const bool declared = row.has_value();
  if (!declared) {
    if (!is_topic_name(name)) return std::nullopt;
    row = store::TopicRow{.partitions = count_numbers(view, queue->id)};
  }
  return Topic{std::move(*row),
               queue->name,
               queue->row->uuid,
               declared,
               queue->row->retention_enabled ? std::max(queue->row->retention_seconds, 0) : 0,
               queue->row->encryption_enabled};
}

std::optional<RequestError> check_partition_is_entity(const store::View& view, std::string_view tenant,
                                                      std::string_view queue, std::string_view partition) {
  const auto topic = find_topic(view, tenant, queue);
  if (!topic || !topic->declared || topic->keyed) return std::nullopt;
  return RequestError{
      ErrorCode::conflict,
      fmt::format("{} is a numbered Kafka topic, in which a partition has the records of many keys; a key "
                  "can be erased only from a keyed topic (queen.partitioning=key). To erase all of "
                  "partition {}, set wholePartition=true (queenctl: --whole-partition)",
                  queue, partition)};
}

bool is_numbered_partition(const store::View& view, const store::Queue& queue, Pid pid) {
  const std::string_view name = view.partition_name(pid);
  const auto number = to_number<std::uint16_t>(name);
  if (!number || name != std::to_string(*number)) return false;
  if (const auto row = topic_row(view, queue)) return !row->keyed && *number < row->partitions;
  bool committed = false;
  view.each_cursor(pid, [&](const store::Group& group, const store::CursorRow&) {
    committed = group.commits_offsets();
    return !committed;
  });
  return committed;
}

std::span<const TopicConfigRule> topic_config_rules() {
  return kTopicConfigRules;
}

std::optional<std::string> check_topic_config(std::string_view name,
                                              const std::optional<std::string>& value) {
  constexpr std::size_t kQuotedMax = 100;
  const auto rule = std::ranges::find(kTopicConfigRules, name, &TopicConfigRule::name);
  if (rule == kTopicConfigRules.end())
    return fmt::format("the topic config {} is not supported; leave it out", name.substr(0, kQuotedMax));
  if (!value || rule_accepts(*rule, *value)) return std::nullopt;
  return fmt::format(
      "the topic config {} cannot be '{}'; use {}", name, value->substr(0, kQuotedMax),
      rule->choices.empty() ? fmt::format("{} to {}", rule->min, rule->max) : std::string(rule->choices));
}

std::optional<std::string> topic_config_value(const Topic& topic, std::string_view name) {
  if (name == kPartitioningConfig && topic.keyed) return "key";
  if (name == kRetentionConfig && configured_retention_seconds(topic) != topic.retention_seconds)
    return std::to_string(topic.retention_seconds == 0 ? -1 : topic.retention_seconds * 1000LL);
  return std::optional<std::string>(topic.config(name));
}

std::int64_t configured_limit(const store::TopicRow& topic, std::string_view name) {
  return to_number<std::int64_t>(topic.config(name).value_or(kInt64Max)).value_or(INT64_MAX);
}

std::int32_t configured_retention_seconds(const Topic& topic) {
  const std::int64_t ms = to_number<std::int64_t>(topic.config(kRetentionConfig).value_or("")).value_or(-1);
  if (!topic.deletes() || ms < 0 || ms / 1000 >= INT32_MAX) return 0;
  return std::max(static_cast<std::int32_t>((ms + 999) / 1000), 1);
}

}  // namespace queen::machine
