#include "qlog/recovery/merge.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <span>
#include <tuple>

#include "base/invariant.h"
#include "qlog/format/paths.h"
#include "qlog/recovery/damage_policy.h"
#include "qlog/recovery/manifest.h"

namespace queen::qlog::detail {
namespace {

using Parts = std::span<const EntryPart>;

std::string logs_of(Parts parts) {
  std::string text;
  for (const auto& part : parts) text += fmt::format("{}q{}", text.empty() ? "" : ", ", part.log.value);
  return text;
}

const EntryPart* whole_of(Parts parts) {
  const auto found = std::ranges::find(parts, true, &EntryPart::whole);
  return found == parts.end() ? nullptr : &*found;
}

template <class Field>
Status check_field(Parts parts, const char* name, Field field, DamagePolicy& policy) {
  const EntryPart& first = parts.front();
  for (const auto& part : parts.subspan(1)) {
    if (std::invoke(field, part) == std::invoke(field, first)) continue;
    return policy.damage(
        {FindingKind::conflicting_parts, {}, {}},
        boot_error("entry {}: its parts in logs {} contradict each other: {} is {} in q{} and {} in q{} ({} "
                   "parts found, {} expected)",
                   first.seq, logs_of(parts), name, std::invoke(field, first), first.log.value,
                   std::invoke(field, part), part.log.value, parts.size(), first.copies));
  }
  return {};
}

ReplayEntry replay_of(const EntryPart& part) {
  return {.index = part.seq,
          .position = part.position,
          .log = part.log,
          .file_id = part.file_id,
          .bytes = part.bytes};
}

// The entry records, stubs and message keys that recovery found in all logs, sorted by entry index.
struct Collected {
  std::vector<EntryPart> parts;
  std::vector<MessageKey> messages;

  explicit Collected(const std::vector<LogImage>& images) {
    for (const auto& image : images) {
      parts.insert(parts.end(), image.parts.begin(), image.parts.end());
      messages.insert(messages.end(), image.messages.begin(), image.messages.end());
    }
    std::ranges::sort(parts, {}, [](const EntryPart& part) { return std::tie(part.seq, part.log); });
    std::ranges::sort(messages);
  }
  // Returns the records that one entry has in its logs (its parts), which begin at `parts[from]`.
  Parts at(std::size_t from) const {
    std::size_t to = from;
    while (to < parts.size() && parts[to].seq == parts[from].seq) ++to;
    return Parts(parts).subspan(from, to - from);
  }
  bool has_messages(std::uint64_t seq, const std::vector<AppendKey>& wanted) const {
    return std::ranges::all_of(wanted, [&](const AppendKey& key) {
      return std::ranges::binary_search(messages, MessageKey{seq, key.pid.value, key.base_offset});
    });
  }
};

// Returns whether a log entry reached the disk completely. An entry can span several logs: `parts` must have
// its record or checksum stub from each of them, and all of its messages must have been found.
Result<bool> complete(const Collected& all, Parts parts, const AppendsOf& appends_of,
                      const ReadEntry& read_entry, DamagePolicy& policy) {
  if (auto done = check_parts(parts, policy); !done) return std::move(done).error();
  const EntryPart* whole = whole_of(parts);
  if (parts.size() < parts.front().copies) return false;
  // No log has the entry itself, only stubs with its checksum. check_parts() has reported that as damage, so
  // count the entry as complete and let offline verification go on.
  if (whole == nullptr) return true;

  const auto entry = read_entry(replay_of(*whole));
  if (!entry) return entry.error();
  const auto appends = appends_of(entry->entry);
  if (appends) return all.has_messages(whole->seq, *appends);

  auto done = policy.damage({FindingKind::invalid_entry, {}, whole->position},
                            boot_error("entry {} in log q{} cannot be read: {}", whole->seq, whole->log.value,
                                       appends.error().what));
  if (!done) return std::move(done).error();
  return true;
}

Status find_lost_files(const InspectContext& context, const std::vector<LogImage>& images, Merged& merged) {
  const auto manifest = read_manifest(context.disk, context.options.directory);
  if (!manifest) return manifest.error();
  for (const FileKey& file : *manifest) {
    const auto image = std::ranges::lower_bound(images, file.log, {}, &LogImage::id);
    if (image != images.end() && image->id == file.log &&
        std::ranges::binary_search(image->files, file.file_id, {}, &FoundFile::id))
      continue;
    const bool lost = is_after_checkpoint(context.durable, file.log, file.file_id);
    (lost ? merged.lost_files : merged.stale_files).push_back(file);
  }
  return {};
}

// Sets `merged.synced` to the last entry that any log shows to have been synced, and
// `merged.entries_truncated` to the number of entries that truncating at the first incomplete one discards.
void weigh_evidence(const std::vector<LogImage>& images, Merged& merged) {
  // A log file is missing, and nothing tells which entries it held. Assume the worst: that it held the first
  // incomplete entry, and that the entry had been synced.
  if (!merged.lost_files.empty()) merged.synced = merged.truncate_from;

  std::uint64_t last = 0;
  for (const LogImage& image : images) {
    last = std::max(last, image.evidence.last_part_seq);
    merged.synced = std::max(merged.synced, image.evidence.synced_seq);
    if (image.evidence.lost_synced) merged.synced = std::max(merged.synced, merged.truncate_from);
    // All files but the last are sealed, and a file is sealed only when its entries are synced in all logs.
    for (std::size_t i = 0; i + 1 < image.files.size(); ++i)
      merged.synced = std::max(merged.synced, image.files[i].highest_seq);
  }
  merged.entries_truncated = last < merged.truncate_from ? 0 : last - merged.truncate_from + 1;
}

// Reports as damage that the first incomplete entry had been synced, and names the evidence: a lost file, a
// sealed file that holds this or a later entry, or what the remaining records and file headers show.
Status report_synced_loss(const InspectContext& context, const std::vector<LogImage>& images,
                          const Merged& merged) {
  const std::uint64_t first = merged.truncate_from;
  const std::string refusal = fmt::format(
      "refusing to truncate acknowledged data (`queenctl data truncate --from {}` gives up that entry and "
      "all later ones)",
      first);

  for (const FileKey& file : merged.lost_files) {
    const std::string path = record_file(context.options.directory, file.log, file.file_id);
    auto done = context.policy.damage({FindingKind::missing_file, path, {}},
                                      boot_error("log q{}: {} is missing or empty, but the manifest lists "
                                                 "it, and the remaining files end before entry {}; {}",
                                                 file.log.value, path, first, refusal));
    if (!done) return done;
  }
  if (!merged.lost_files.empty()) return {};

  std::string proof = fmt::format("the logs show that the entries up to {} had been synced", merged.synced);
  std::optional<std::uint64_t> position;
  std::string places;
  for (const LogImage& image : images) {
    if (!image.evidence.unreadable.empty()) places += fmt::format(" ({})", image.evidence.unreadable);
    const auto file =
        std::ranges::find_if(image.files, [&](const auto& each) { return each.highest_seq >= first; });
    if (file == image.files.end() || &*file == &image.files.back()) continue;
    const auto part = std::ranges::lower_bound(image.parts, first, {}, &EntryPart::seq);
    position = part != image.parts.end() && part->file_id == file->id ? part->position : 0;
    proof = fmt::format("the sealed file {} of log q{} holds seq {} (from byte {})", file->id, image.id.value,
                        file->highest_seq, *position);
  }

  return context.policy.damage(
      {FindingKind::broken_sequence, {}, position},
      boot_error("entry {} is missing or incomplete{}, but {}, so this is not a torn write; {}", first,
                 places, proof, refusal));
}

// Returns the lowest file id that is missing below the newest file, if any.
std::optional<std::uint32_t> missing_file(const LogImage& image) {
  std::uint32_t next = 1;
  for (const auto& file : image.files)
    if (file.id != next++) return next - 1;
  return std::nullopt;
}

// Without a checkpoint, recovery must replay the logs from entry 1. Reports damage if that entry is
// incomplete or a gap in the file ids shows that a log file is missing.
Status check_first_files(const std::vector<LogImage>& images, const DurableState& durable,
                         const Merged& merged, DamagePolicy& policy) {
  if (durable.durable_index > 0) return {};

  if (durable.store_missing && merged.truncate_from == 1 && merged.entries_truncated > 0) {
    return policy.damage(
        {FindingKind::no_checkpoint, {}, {}},
        boot_error(
            "store/data.mdb is missing or empty, and the {} entries in the queue logs do not begin with "
            "a complete entry 1; nothing was changed",
            merged.entries_truncated));
  }

  for (const auto& image : images) {
    const auto missing = missing_file(image);
    if (!missing || image.highest_seq < merged.truncate_from) continue;
    // Skip a missing file that the manifest (the files that recovery expects) still lists:
    // report_synced_loss() reports it as lost, which is more precise.
    if (std::ranges::count(merged.lost_files, FileKey{image.id, *missing}) > 0) continue;
    auto done = policy.damage(
        {FindingKind::short_log, {}, {}},
        boot_error(
            "log q{} ends at seq {}, expected {}: store/data.mdb holds no checkpoint, and its file id {} "
            "is missing, so the store cannot be rebuilt from index 1",
            image.id.value, image.highest_seq, merged.truncate_from - 1, *missing));
    if (!done) return done;
  }
  return {};
}

}  // namespace

Status check_parts(Parts parts, DamagePolicy& policy) {
  INVARIANT(!parts.empty(), "an entry without parts");
  if (auto same = check_field(parts, "copies", &EntryPart::copies, policy); !same) return same;
  if (auto same = check_field(parts, "term", &EntryPart::term, policy); !same) return same;
  if (auto same = check_field(parts, "now_us", &EntryPart::now_us, policy); !same) return same;
  if (auto same = check_field(parts, "length of the entry", &EntryPart::entry_bytes, policy); !same)
    return same;
  if (auto same = check_field(parts, "xxh3 of the entry", &EntryPart::xxh3, policy); !same) return same;

  const EntryPart& first = parts.front();
  if (parts.size() > first.copies)
    return policy.damage({FindingKind::conflicting_parts, {}, {}},
                         boot_error("entry {}: more parts than copies were written: {} found in logs {}, {} "
                                    "expected",
                                    first.seq, parts.size(), logs_of(parts), first.copies));
  if (parts.size() == first.copies && whole_of(parts) == nullptr)
    return policy.damage(
        {FindingKind::conflicting_parts, {}, {}},
        boot_error("entry {}: no part is the whole record: all {} parts found in logs {} are "
                   "stubs, {} expected",
                   first.seq, parts.size(), logs_of(parts), first.copies));
  return {};
}

Status check_durable_tails(const std::vector<LogImage>& images, const DurableState& durable,
                           const std::string& directory, DamagePolicy& policy) {
  const auto image_of = [&](LogId log) {
    const auto found = std::ranges::find(images, log, &LogImage::id);
    return found == images.end() || found->files.empty() ? nullptr : &*found;
  };

  for (const auto& [log, files] : durable.files) {
    if (files.empty() || image_of(log) != nullptr) continue;
    auto done = policy.damage(
        {FindingKind::missing_file, log_directory(directory, log), {}},
        boot_error(
            "log q{}: its directory {} is missing or has no files, but the last checkpoint lists file id {}",
            log.value, log_directory(directory, log), fmt::join(files, ", ")));
    if (!done) return done;
  }

  for (const auto& [log, tail] : durable.tails) {
    const LogImage* image = image_of(log);
    const std::uint64_t end = image == nullptr ? 0 : image->complete_seq;
    if (end >= tail) continue;
    auto done = policy.damage(
        {FindingKind::short_log, log_directory(directory, log), {}},
        boot_error("log q{} ends at seq {}, expected {}: the last checkpoint recorded that as durable",
                   log.value, end, tail));
    if (!done) return done;
  }

  std::uint64_t highest = 0;
  LogId longest;
  for (const auto& image : images) {
    if (image.highest_seq < highest) continue;
    highest = image.highest_seq;
    longest = image.id;
  }
  if (highest >= durable.qlog_durable_index) return {};
  return policy.damage(
      {FindingKind::short_log, directory, {}},
      boot_error("all logs together (the longest is q{}) end at seq {}, expected {}: the last checkpoint "
                 "recorded that as durable",
                 longest.value, highest, durable.qlog_durable_index));
}

Result<Merged> merge(const InspectContext& context, const std::vector<LogImage>& images,
                     const AppendsOf& appends_of, const ReadEntry& read_entry) {
  INVARIANT(std::ranges::is_sorted(images, {}, &LogImage::id), "{} logs are out of order", images.size());
  const DurableState& durable = context.durable;
  DamagePolicy& policy = context.policy;
  const Collected all(images);

  Merged merged;
  merged.truncate_from = durable.durable_index + 1;
  for (std::size_t at = 0; at < all.parts.size() && merged.truncate_from < context.drop_from;
       ++merged.truncate_from) {
    const Parts parts = all.at(at);
    if (parts.front().seq != merged.truncate_from) break;
    const auto whole = complete(all, parts, appends_of, read_entry, policy);
    if (!whole) return whole.error();
    if (!*whole) break;

    if (const EntryPart* found = whole_of(parts)) merged.replay.push_back(replay_of(*found));
    for (const auto& part : parts) merged.tails[part.log] = part.seq;
    context.progress.entries(merged.replay.size());
    at += parts.size();
  }

  if (auto done = find_lost_files(context, images, merged); !done) return std::move(done).error();
  weigh_evidence(images, merged);
  if (auto done = check_first_files(images, durable, merged, policy); !done) return std::move(done).error();

  // Synced entries may be removed only by a requested truncation, or if other replicas have them.
  const bool cuts_synced = merged.synced >= merged.truncate_from;
  const bool requested = merged.truncate_from == context.drop_from;
  if (!cuts_synced || requested || context.may_cut_synced) return merged;
  if (auto done = report_synced_loss(context, images, merged); !done) return std::move(done).error();
  return merged;
}

}  // namespace queen::qlog::detail
