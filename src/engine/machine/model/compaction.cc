#include "machine/model/compaction.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/strings.h"
#include "machine/model/mirrors.h"
#include "machine/model/retention_policy.h"
#include "machine/model/row_lookup.h"
#include "machine/model/topic.h"
#include "store/typed/lookups.h"

namespace queen::machine {

CleaningPolicy cleaning_policy(const store::View& view, const store::Queue& queue) {
  CleaningPolicy out;
  const auto topic = store::kTopics.get(view, {queue.tenant, queue.name});
  if (!topic || !queue.row) return out;

  const auto text = [&](std::string_view name) {
    return topic->config(name).value_or(find_topic_config_rule(name)->default_value);
  };
  const auto duration_us = [&](std::string_view name) {
    constexpr std::int64_t kMsMax = (std::int64_t{1} << 60) / kMsUs;  // so that sums of times cannot overflow
    return std::min(to_number<std::int64_t>(text(name)).value_or(kMsMax), kMsMax) * kMsUs;
  };

  out.compacts = is_compacted(*topic, *queue.row);
  out.lag_us_min = duration_us("min.compaction.lag.ms");
  out.lag_us_max = duration_us("max.compaction.lag.ms");
  out.tombstone_us = duration_us("delete.retention.ms");
  out.segment_us = duration_us(kSegmentMsConfig);
  out.dirty_ppm_min =
      static_cast<std::int64_t>(to_number<double>(text("min.cleanable.dirty.ratio")).value_or(1) * 1e6);

  out.retention_messages = queue.row->retention_messages;
  out.retention_bytes = queue.row->retention_bytes;
  const Cutoffs at_zero = cutoffs_without_hold(*queue.row, 0, 0);
  if (const std::int64_t cutoff = std::max(at_zero.all, at_zero.wait); cutoff != Cutoffs::kNever)
    out.retention_us = -cutoff;
  return out;
}

CleaningLimit cleaning_limit(const store::View& view, Pid pid, const CleaningPolicy& policy,
                             std::int64_t now_us) {
  const store::Partition partition = view.partition(pid).value();
  const store::Queue& queue = *view.queue(partition.queue);
  CleaningLimit out{partition.last_offset, now_us - policy.lag_us_min + 1};

  // Compaction leaves alone the records that the S3 sink named in the queue's option retentionSinkHold has
  // yet to copy, even if that sink has not started.
  if (queue.row && !queue.row->retention_sink_hold.empty())
    out.before_us = std::min(out.before_us, limits_hold(view, queue, now_us).from_us);
  for (const std::string& sink : sinks_mirroring(view, queue.tenant, queue.name))
    out.before_us =
        std::min(out.before_us, mirrored_before_us(view, queue.tenant, queue.name, sink, now_us).value_or(0));

  view.each_cursor(pid, [&](const store::Group& group, const store::CursorRow& cursor) {
    if (!reads_compacted(&group)) out.end = std::min(out.end, cursor.committed + 1);
    return true;
  });
  for (const RegisteredGroup& one : registered_groups(view, queue))
    if (!reads_compacted(view.group(one.group)) && !view.cursor(pid, one.group))
      out.before_us = std::min(out.before_us, one.wanted_us);
  return out;
}

bool starts_in_base(const store::View& view, Pid pid, GroupStart start) {
  const auto base = store::kBases.get(view, pid);
  return base && base->blocks.records > 0 && start.offset <= base->blocks.last_offset &&
         start.since_us <= base->blocks.newest_at;
}

std::optional<RequestError> check_starts_in_log(const store::View& view, Pid pid, std::string_view group,
                                                GroupStart start) {
  if (!starts_in_base(view, pid, start)) return std::nullopt;
  const store::Partition partition = view.partition(pid).value();
  if (reads_compacted(view.find_group(partition.queue, group))) return std::nullopt;
  return RequestError{
      ErrorCode::conflict,
      fmt::format("group {} takes leases, so it cannot read the compacted records of {}/{}, which are below "
                  "offset {}; read them with fetch or a Kafka consumer, or start the group at later messages",
                  group, view.queue(partition.queue)->name, view.partition_name(pid), partition.log_start)};
}

std::vector<std::pair<Pid, store::BaseRow>> bases_of(const store::View& view, const store::Queue& queue) {
  std::vector<std::pair<Pid, store::BaseRow>> out;
  const auto topic = store::kTopics.get(view, {queue.tenant, queue.name});
  for (std::int32_t number = 0; topic && !topic->keyed && number < topic->partitions; ++number)
    if (const auto pid = view.find_partition(queue.id, std::to_string(number)))
      if (const auto base = store::kBases.get(view, *pid); base && base->blocks.records > 0)
        out.emplace_back(*pid, *base);
  return out;
}

}  // namespace queen::machine
