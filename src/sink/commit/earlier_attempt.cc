#include "sink/commit/earlier_attempt.h"

#include <algorithm>
#include <functional>
#include <set>
#include <span>
#include <utility>

namespace queen::sink {
namespace {

// Adds the key of each partition's object under layout per-partition. `offsets` are in the order of a window.
void add_partition_keys(std::set<std::string>& keys, std::span<const OffsetRange> offsets,
                        const std::function<std::string(const PartitionRun*)>& key_of) {
  std::map<std::string_view, PartitionRun> runs;
  for (const OffsetRange& range : offsets)
    runs.try_emplace(range.partition, PartitionRun{range.partition, range.from, 0})
        .first->second.last_offset = range.to;
  for (const auto& [partition, run] : runs) keys.insert(key_of(&run));
}

// The keys that the first attempt at a window has, as far as its intent tells, and those of this attempt.
std::set<std::string> possible_keys(const UploadAction& action, const ObjectSpec& spec, Align align) {
  const auto key_of = [&](const PartitionRun* run) {
    return data_key(spec.path, align, action.redo->bounds, lake::extension(spec.format.kind), run);
  };
  if (spec.format.layout == Layout::merged) return {key_of(nullptr)};
  std::set<std::string> keys;
  add_partition_keys(keys, offsets_of(*action.plan), key_of);
  if (const auto& details = action.redo->details)
    add_partition_keys(keys, std::span(details->offsets).subspan(details->lost_ranges), key_of);
  return keys;
}

}  // namespace

Task<tl::expected<std::vector<std::string>, RunStop>> find_stored_keys(QueueContext& context, Lease& lease,
                                                                       const UploadAction& action,
                                                                       const ObjectSpec& spec, Align align) {
  auto listed = co_await list_keys(context, lease, window_prefix(spec.path, align, action.redo->bounds));
  if (!listed) co_return tl::unexpected(std::move(listed.error()));
  if (*listed) co_return std::move(**listed);
  std::vector<std::string> found;
  const std::set<std::string> possible = possible_keys(action, spec, align);
  for (const std::string& key : possible) {
    auto bytes = co_await head_object(context, lease, key);
    if (!bytes) co_return tl::unexpected(std::move(bytes.error()));
    if (*bytes) found.push_back(key);
  }
  co_return found;
}

void add_earlier_attempt(Manifest& manifest, const UploadAction& action,
                         const std::map<std::string, StoredObject>& kept) {
  OffsetRanges present;
  for (const auto& [partition, object] : kept) {
    add_object(manifest, object.entry);
    append_ranges(present, object.offsets);
    if (!object.min_ts) continue;
    manifest.min_ts = std::min(manifest.min_ts.value_or(*object.min_ts), *object.min_ts);
    manifest.max_ts = std::max(manifest.max_ts, object.max_ts);
  }
  manifest.lost = subtract(manifest.lost, present);
  append_ranges(present, offsets_of(*action.plan));
  std::set<std::string_view> partitions;
  for (const OffsetRange& range : present) partitions.insert(range.partition);
  manifest.partitions = partitions.size();
  // The log alone does not show what is missing before its start, or from a deleted partition.
  if (const auto& details = action.redo->details)
    append_ranges(manifest.lost, subtract(subtract(details->offsets, present), manifest.lost));
}

const StoredObject* find_shorter_object(const WindowPlan& plan,
                                        const std::map<std::string, StoredObject>& stored) {
  OffsetRanges present;
  for (const auto& [partition, object] : stored) append_ranges(present, object.offsets);
  for (const OffsetRange& missing : subtract(offsets_of(plan), present)) {
    const auto object = stored.find(stored.contains("") ? "" : missing.partition);
    if (object != stored.end()) return &object->second;
  }
  return nullptr;
}

}  // namespace queen::sink
