#include "iceberg/snapshot_builder.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/invariant.h"

namespace queen::iceberg {
namespace {

// This many manifests of one tier are merged into one.
constexpr std::uint64_t kMergeFactor = 8;

// 0 for 1 to 7 files, 1 for 8 to 63, and so on.
int tier_of(std::uint64_t files) {
  int tier = 0;
  for (; files >= kMergeFactor; files /= kMergeFactor) ++tier;
  return tier;
}

ManifestFile describe(const File& manifest, std::uint64_t snapshot_id, Partitioning partitioning,
                      const std::vector<DataFile>& files) {
  ManifestFile out{.location = manifest.location,
                   .bytes = manifest.content.size(),
                   .partitioning = partitioning,
                   .snapshot_id = snapshot_id,
                   .oldest_snapshot_id = snapshot_id,
                   .partition_min = INT32_MAX,
                   .partition_max = INT32_MIN};
  for (const DataFile& file : files) {
    const bool added = file.snapshot_id == snapshot_id;
    (added ? out.added_files : out.existing_files) += 1;
    (added ? out.added_records : out.existing_records) += file.records;
    out.oldest_snapshot_id = std::min(out.oldest_snapshot_id, file.snapshot_id);
    out.partition_min = std::min(out.partition_min, file.partition);
    out.partition_max = std::max(out.partition_max, file.partition);
  }
  return out;
}

Result<std::vector<DataFile>> decode_input(const ManifestFile& manifest, BytesView content) {
  auto files = decode_manifest(content);
  if (!files) return Error{Errc::corrupt, fmt::format("{}: {}", manifest.location, files.error().what)};
  if (!matches_name(manifest.location, content) || files->size() != manifest.files())
    return Error{Errc::corrupt, manifest.location + " is not the file that the manifest list describes"};
  return files;
}

}  // namespace

std::size_t manifests_to_merge(const std::vector<ManifestFile>& manifests, Partitioning partitioning,
                               std::uint64_t files) {
  std::size_t merged = 0, seen = 0;
  std::uint64_t seen_files = files;
  for (auto at = manifests.rbegin(); at != manifests.rend(); ++at) {
    if (at->partitioning != partitioning || tier_of(at->files()) > tier_of(files)) break;
    // Waiting for more manifests of this tier is pointless if they would not fit.
    if (seen_files + at->files() > kManifestFilesMax) return seen;
    seen_files += at->files();
    if (++seen - merged < kMergeFactor - 1) continue;
    // The result may complete a group of the next tier, too.
    merged = seen;
    files = seen_files;
  }
  return merged;
}

SnapshotBuilder::SnapshotBuilder(Table table, SnapshotOptions options) : table_(std::move(table)) {
  INVARIANT(options.id > table_.snapshot_id(), "snapshot {} follows {}", options.id, table_.snapshot_id());
  TableMetadata& metadata = table_.metadata;
  metadata.location = std::move(options.location);
  metadata.partitioning = options.partitioning;
  metadata.specs.insert(options.partitioning);
  snapshot_.id = options.id;
  snapshot_.timestamp_ms = options.end_us / 1000 + (options.end_us % 1000 > 0 ? 1 : 0);
  if (metadata.snapshots.empty()) return;
  const Snapshot& parent = metadata.snapshots.back();
  snapshot_.parent_id = parent.id;
  snapshot_.total = parent.total;
  // Readers choose a snapshot by its time, so no two may have the same.
  snapshot_.timestamp_ms = std::max(snapshot_.timestamp_ms, parent.timestamp_ms + 1);
}

bool SnapshotBuilder::add_fields(const Fields& fields) {
  Fields& current = table_.metadata.fields;
  if (!compatible(current, fields)) return false;
  if (fields.size() > current.size()) current = fields;
  return true;
}

void SnapshotBuilder::add_file(DataFile file, std::int64_t min_ts, std::int64_t max_ts) {
  const Partitioning partitioning = fit_partitioning(table_.metadata.partitioning, min_ts, max_ts);
  table_.metadata.specs.insert(partitioning);
  for (Totals* totals : {&snapshot_.added, &snapshot_.total}) {
    totals->files += 1;
    totals->records += file.records;
    totals->bytes += file.bytes;
  }
  file.snapshot_id = snapshot_.id;
  file.partition = partition_of(partitioning, min_ts);
  pending_[partitioning].push_back(std::move(file));
}

std::size_t SnapshotBuilder::pending_files() const {
  std::size_t count = 0;
  for (const auto& [partitioning, files] : pending_) count += files.size();
  return count;
}

// Takes the spec with the most files, so that writing early does not produce small manifests.
SnapshotBuilder::NextManifest SnapshotBuilder::next_manifest() const {
  INVARIANT(!pending_.empty(), "snapshot {} has no pending file", snapshot_.id);
  const auto most = std::ranges::max_element(pending_, {}, [](const auto& one) { return one.second.size(); });
  const std::size_t files = std::min(most->second.size(), kManifestFilesMax);
  return {most->first, files, manifests_to_merge(table_.manifests, most->first, files)};
}

std::vector<std::string> SnapshotBuilder::merge_inputs() const {
  std::vector<std::string> locations;
  for (const ManifestFile& manifest : std::span(table_.manifests).last(next_manifest().merged))
    locations.push_back(manifest.location);
  return locations;
}

Result<File> SnapshotBuilder::write_manifest(const std::vector<Bytes>& inputs) {
  const NextManifest next = next_manifest();
  INVARIANT(inputs.size() == next.merged, "{} inputs for {} manifests", inputs.size(), next.merged);
  const std::size_t kept = table_.manifests.size() - next.merged;
  std::vector<DataFile> files;
  for (std::size_t i = 0; i < inputs.size(); ++i) {
    auto existing = decode_input(table_.manifests[kept + i], inputs[i]);
    if (!existing) return std::move(existing).error();
    std::ranges::move(*existing, std::back_inserter(files));
  }
  std::deque<DataFile>& pending = pending_.at(next.partitioning);
  for (std::size_t i = 0; i < next.files; ++i, pending.pop_front())
    files.push_back(std::move(pending.front()));
  if (pending.empty()) pending_.erase(next.partitioning);

  auto content = encode_manifest(table_.metadata, snapshot_.id, next.partitioning, files);
  if (!content) return std::move(content).error();
  File manifest = make_file(table_.metadata.location, snapshot_.id, FileKind::manifest, *std::move(content));
  table_.manifests.resize(kept);
  table_.manifests.push_back(describe(manifest, snapshot_.id, next.partitioning, files));
  return manifest;
}

Result<SnapshotBuilder::Finished> SnapshotBuilder::finish() && {
  INVARIANT(pending_.empty(), "snapshot {} has files that are in no manifest", snapshot_.id);
  TableMetadata& metadata = table_.metadata;
  auto content = encode_manifest_list(metadata, snapshot_, table_.manifests);
  if (!content) return std::move(content).error();
  File list = make_file(metadata.location, snapshot_.id, FileKind::manifest_list, *std::move(content));
  snapshot_.manifest_list = list.location;
  snapshot_.schema_id = metadata.schema_id();
  metadata.snapshots.push_back(snapshot_);
  if (metadata.snapshots.size() > kSnapshotsMax)
    metadata.snapshots.erase(metadata.snapshots.begin(), metadata.snapshots.end() - kSnapshotsMax);
  File file = make_file(metadata.location, snapshot_.id, FileKind::metadata, encode(metadata));
  return Finished{std::move(table_), std::move(list), std::move(file)};
}

}  // namespace queen::iceberg
