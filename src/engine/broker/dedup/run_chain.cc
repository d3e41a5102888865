#include "broker/dedup/run_chain.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "base/time_units.h"
#include "broker/dedup/dedup_budget.h"
#include "broker/dedup/id_reader.h"
#include "machine/apply/apply.h"
#include "query/store_scan.h"

namespace queen::broker {
namespace {

// A file of the deduplication index is merged with all newer ones once they together have this many times its
// entries.
constexpr std::uint64_t kMergeRatio = 3;

Error indexing_cancelled() {
  return {Errc::busy, "this node is stopping"};
}

bool is_needed(const IdCutoffs& cutoffs, QueueTag tag, const RunInfo& run) {
  const auto cutoff = cutoffs.find(tag);
  return cutoff != cutoffs.end() && run.until_us > cutoff->second;
}

std::uint64_t needed_entries(const IdRun& run, const IdCutoffs& cutoffs) {
  std::uint64_t needed = 0;
  for (const auto& [tag, count] : run.info().counts)
    if (is_needed(cutoffs, tag, run.info())) needed += count;
  return needed;
}

// Returns the range of index files in `runs` to merge next, as its first position and its length. The length
// is 0 if no merge is due.
std::pair<std::size_t, std::size_t> next_merge(const IdRuns& runs, const IdCutoffs& cutoffs,
                                               std::uint64_t entries_max) {
  for (std::size_t i = 0; i < runs.size(); ++i) {
    if (needed_entries(*runs[i], cutoffs) * 2 < runs[i]->entries()) return {i, 1};
    if (i > 0 && runs[i - 1]->entries() + runs[i]->entries() == 0) return {i - 1, 2};
  }

  std::size_t first = runs.size();
  std::uint64_t newer = 0;
  for (std::size_t i = runs.size(); i-- > 0;) {
    if (newer + runs[i]->entries() > entries_max) break;
    if (runs[i]->entries() > 0 && runs[i]->entries() * kMergeRatio <= newer) first = i;
    newer += runs[i]->entries();
  }
  return {first, runs.size() - first};
}

// The read position in one of the index files that are being merged.
struct MergeInput {
  RunCursor cursor;
  const RunInfo* run;
};

// There are few inputs, so a linear search for the lowest key is faster than a heap.
Status merge_entries(std::vector<MergeInput>& inputs, const IdCutoffs* cutoffs, RunWriter& writer,
                     const std::atomic<bool>& cancelled) {
  while (!inputs.empty()) {
    if (cancelled.load(std::memory_order_relaxed)) return indexing_cancelled();
    const auto ended = std::ranges::find_if(inputs, [](const auto& one) { return !one.cursor.valid(); });
    if (ended != inputs.end()) {
      if (!ended->cursor.status()) return ended->cursor.status();
      inputs.erase(ended);
      continue;
    }

    MergeInput& lowest =
        *std::ranges::min_element(inputs, {}, [](const auto& one) { return one.cursor.entry().key; });
    const IdEntry& entry = lowest.cursor.entry();
    if (cutoffs == nullptr || is_needed(*cutoffs, entry.tag(), *lowest.run)) writer.add(entry);
    lowest.cursor.advance();
  }
  return {};
}

}  // namespace

std::uint64_t id_key(std::uint64_t seed, Pid pid, BytesView hash) {
  return xxh3_64(hash, seed + pid.value * 0x9E3779B97F4A7C15ULL);
}

RunChain::RunChain(const ReplicaContext& context, const std::atomic<bool>& cancelled)
    : context_(context), cancelled_(cancelled), directory_(context.settings.directory + "/dedup") {}

void RunChain::open() {
  const std::int64_t applied_us = machine::safe_time_us(context_.store.read());
  IdRuns found;
  for (const disk::DirEntry& file : context_.disk.list(directory_).value_or(std::vector<disk::DirEntry>())) {
    if (!file.name.ends_with(".ids")) continue;
    auto run = IdRun::open(context_.disk, directory_ + "/" + file.name);
    if (!run) Logger(context_.log).warn("dedup_run_dropped", {{"reason", run.error().what}});
    // Ignore a file of the deduplication index that covers times after the last applied log entry. It lists
    // pushes that this data directory no longer has.
    if (run && (*run)->info().until_us <= applied_us + 1) found.push_back(std::move(*run));
  }

  std::ranges::sort(found, {},
                    [](const auto& run) { return std::pair(run->info().from_us, -run->info().until_us); });
  seed_ = found.empty() ? context_.random.next() : found.front()->info().seed;
  for (auto& run : found)
    if (run->info().from_us == until_us() && run->info().seed == seed_) runs_.push_back(std::move(run));
  remove_unused_files();
}

// This is an external merge sort: the transaction ids are sorted in parts that fit in memory, and the parts
// are merged into one index file.
Status RunChain::extend(std::int64_t until) {
  const RunInfo info{.seed = seed_, .from_us = until_us(), .until_us = until};
  SortBuffer entries;
  const std::size_t entries_max =
      DedupBudget{context_.settings.dedup.bytes_max}.sort_bytes() / sizeof(IdEntry) + 1;
  IdRuns parts;

  Status status = context_.disk.make_dirs(directory_);
  for (IdReader reader(context_, info); status && !reader.done();) {
    status = cancelled_ ? indexing_cancelled() : reader.read();
    for (const IdEntry& entry : reader.entries()) {
      if (status && entries.size() == entries_max) status = spill(entries, info, parts);
      if (status) entries.push_back(entry);
    }
  }
  if (status) status = spill(entries, info, parts);

  RunResult run = !status ? status.error() : parts.size() == 1 ? parts.front() : merge(parts, nullptr);
  if (run) run = publish(**run);
  if (run) runs_.push_back(*run);
  remove_unused_files();
  return run ? Status() : run.error();
}

Status RunChain::spill(SortBuffer& entries, const RunInfo& info, IdRuns& parts) {
  if (parts.size() == context_.settings.bounds.run_parts) {
    const auto merged = merge(parts, nullptr);
    if (!merged) return merged.error();
    for (const auto& part : std::exchange(parts, {*merged}))
      ignore(context_.disk.remove_file(part->path()), "remove_unused_files() tries again");
  }

  std::ranges::sort(entries, {}, &IdEntry::key);
  const auto part = write(info, [&](RunWriter& writer) {
    for (const IdEntry& entry : entries) writer.add(entry);
    return Status();
  });
  entries.clear();
  if (!part) return part.error();
  parts.push_back(*part);
  return {};
}

Status RunChain::merge_files() {
  if (runs_.empty()) return {};
  const IdCutoffs cutoffs = id_cutoffs(context_);
  for (;;) {
    const auto [first, count] = next_merge(runs_, cutoffs, context_.settings.bounds.merged_entries);
    if (count == 0) return {};

    auto merged = merge(std::span(runs_).subspan(first, count), &cutoffs);
    if (merged) merged = publish(**merged);
    if (merged) {
      const auto at = runs_.begin() + static_cast<std::ptrdiff_t>(first);
      *at = *merged;
      runs_.erase(at + 1, at + static_cast<std::ptrdiff_t>(count));
    }
    remove_unused_files();
    if (!merged) return merged.error();
  }
}

// Merges the index files `inputs` into a temporary file, without the entries that are older than their
// queue's time in `cutoffs`. If `cutoffs` is null, all entries are kept.
RunChain::RunResult RunChain::merge(Inputs inputs, const IdCutoffs* cutoffs) {
  return write({seed_, inputs.front()->info().from_us, inputs.back()->info().until_us},
               [&](RunWriter& writer) -> Status {
                 std::vector<MergeInput> open;
                 for (const auto& run : inputs)
                   if (cutoffs == nullptr || needed_entries(*run, *cutoffs) > 0)
                     open.push_back({RunCursor(*run), &run->info()});
                 return merge_entries(open, cutoffs, writer, cancelled_);
               });
}

// Writes a temporary index file with the entries that `fill` adds, and opens it.
RunChain::RunResult RunChain::write(RunInfo info, const std::function<Status(RunWriter&)>& fill) {
  const std::string path = fmt::format("{}/{}.tmp", directory_, temporaries_++);
  // The names of temporary files repeat after a restart, so the salt of the page checksums also depends on
  // the time.
  info.salt = xxh3_64(path, seed_ + static_cast<std::uint64_t>(context_.clock.wall_us()));
  RunWriter writer(context_.disk, path, std::move(info));
  Status status = fill(writer);
  if (status) status = writer.finish();
  if (!status) return status.error();
  return IdRun::open(context_.disk, path);
}

// Gives a temporary index file its final name. The directory is synced, so that the name is durable before
// the caller removes the files that this one replaces.
RunChain::RunResult RunChain::publish(const IdRun& temporary) {
  const std::string path =
      fmt::format("{}/{}-{}.ids", directory_, temporary.info().from_us, temporary.info().until_us);
  Status status = context_.disk.rename(temporary.path(), path);
  if (status) status = context_.disk.sync_dir(directory_);
  if (!status) return status.error();
  return IdRun::open(context_.disk, path);
}

void RunChain::clear() {
  runs_.clear();
  remove_unused_files();
}

void RunChain::remove_unused_files() {
  for (const disk::DirEntry& file : context_.disk.list(directory_).value_or(std::vector<disk::DirEntry>())) {
    const std::string path = directory_ + "/" + file.name;
    if (std::ranges::none_of(runs_, [&](const auto& run) { return run->path() == path; }))
      ignore(context_.disk.remove_file(path), "the next call tries again");
  }
}

IdCutoffs id_cutoffs(const ReplicaContext& context) {
  // A queue's transaction ids may be dropped once they are older than its deduplication window. Read the time
  // before the windows: if a window is enlarged during the scan, a later time minus the old window would drop
  // ids that are still needed.
  const std::int64_t now_us = machine::safe_time_us(context.store.read());
  IdCutoffs out;
  query::each_row(
      context.store, store::kQueues, {}, [&](const store::QueueKey& name, const store::QueueRow& row) {
        const std::int64_t window_us = row.dedup_window_seconds * kSecondUs;
        const std::int64_t cutoff =
            now_us - std::max(window_us, context.settings.retention.txn_window_min_us);
        const auto tag = static_cast<QueueTag>(qlog::Layout::queue_id(name.tenant, name.queue).value);
        std::int64_t& earliest = out.try_emplace(tag, cutoff).first->second;
        earliest = std::min(earliest, cutoff);
      });
  return out;
}

}  // namespace queen::broker
