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
    (file.deleted ? out.deleted_files : added ? out.added_files : out.existing_files) += 1;
    (file.deleted ? out.deleted_records : added ? out.added_records : out.existing_records) += file.records;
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
    if (at->deleted_files > 0 || at->partitioning != partitioning || tier_of(at->files()) > tier_of(files))
      break;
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

SnapshotBuilder::SnapshotBuilder(Table table, SnapshotOptions options)
    : table_(std::move(table)), options_(options) {
  INVARIANT(options.id > table_.snapshot_id(), "snapshot {} follows {}", options.id, table_.snapshot_id());
  TableMetadata& metadata = table_.metadata;
  metadata.location = std::move(options.location);
  metadata.partitioning = options.partitioning;
  metadata.specs.insert(options.partitioning);
  std::erase_if(table_.manifests, [](const ManifestFile& manifest) { return manifest.deleted_files > 0; });
  snapshot_.id = options.id;
  snapshot_.operation = std::move(options.operation);
  snapshot_.inventory = std::move(options.inventory);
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
  if (lake::check_evolution(fields, current)) return true;
  if (!lake::check_evolution(current, fields)) return false;
  if (fields.revision > current.revision)
    table_.metadata.earlier_fields[static_cast<std::size_t>(current.revision)] = current;
  current = fields;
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
  pending_[{partitioning, false}].push_back(std::move(file));
}

Status SnapshotBuilder::remove_files(std::size_t index, BytesView content, std::set<std::string>& locations) {
  const auto manifest = table_.manifests.begin() + static_cast<std::ptrdiff_t>(index);
  auto files = decode_input(*manifest, content);
  if (!files) return std::move(files).error();
  for (DataFile& file : *files) file.deleted = locations.erase(file.location) > 0;
  if (std::ranges::none_of(*files, &DataFile::deleted)) return {};
  for (DataFile& file : *files) {
    if (file.deleted) {
      Totals &removed = snapshot_.removed, &total = snapshot_.total;
      removed = {removed.files + 1, removed.records + file.records, removed.bytes + file.bytes};
      total = {total.files - 1, total.records - file.records, total.bytes - file.bytes};
    }
    std::deque<DataFile>& pending = pending_[{manifest->partitioning, file.deleted}];
    pending.push_back(std::move(file));
  }
  table_.manifests.erase(manifest);
  return {};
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
  const auto [partitioning, deleted] = most->first;
  // During an erasure, a merge could copy the bounds of a file that has yet to be removed.
  const bool alone = deleted || snapshot_.operation == "overwrite";
  return {partitioning, deleted, files,
          alone ? 0 : manifests_to_merge(table_.manifests, partitioning, files)};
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
  std::deque<DataFile>& pending = pending_.at({next.partitioning, next.deleted});
  for (std::size_t i = 0; i < next.files; ++i, pending.pop_front())
    files.push_back(std::move(pending.front()));
  if (pending.empty()) pending_.erase({next.partitioning, next.deleted});

  auto content = encode_manifest(table_.metadata, snapshot_.id, next.partitioning, files);
  if (!content) return std::move(content).error();
  File manifest = make_file(table_.metadata.location, snapshot_.id, FileKind::manifest, *std::move(content));
  table_.manifests.resize(kept);
  table_.manifests.insert(next.deleted ? table_.manifests.begin() : table_.manifests.end(),
                          describe(manifest, snapshot_.id, next.partitioning, files));
  return manifest;
}

void SnapshotBuilder::expire_snapshots() {
  std::vector<Snapshot>& snapshots = table_.metadata.snapshots;
  const std::int64_t cutoff_ms = snapshot_.timestamp_ms - options_.snapshot_age_us / 1000;
  auto oldest = snapshots.begin();
  for (std::size_t kept = snapshots.size(); kept > options_.snapshots_min; --kept, ++oldest)
    if (kept <= options_.snapshots_max && std::next(oldest)->timestamp_ms > cutoff_ms) break;
  snapshots.erase(snapshots.begin(), oldest);
  auto& earlier = table_.metadata.earlier_fields;
  earlier.erase(earlier.begin(), earlier.lower_bound(snapshots.front().schema_id / kRevisionSchemaId));
}

Result<SnapshotBuilder::Finished> SnapshotBuilder::finish(FileKind metadata_kind) && {
  INVARIANT(pending_.empty(), "snapshot {} has files that are in no manifest", snapshot_.id);
  TableMetadata& metadata = table_.metadata;
  auto content = encode_manifest_list(metadata, snapshot_, table_.manifests);
  if (!content) return std::move(content).error();
  File list = make_file(metadata.location, snapshot_.id, FileKind::manifest_list, *std::move(content));
  snapshot_.manifest_list = list.location;
  snapshot_.schema_id = metadata.schema_id();
  metadata.snapshots.push_back(snapshot_);
  expire_snapshots();
  Bytes text =
      metadata_kind == FileKind::gzip_metadata ? table_.compressor.compress(metadata) : encode(metadata);
  File file = make_file(metadata.location, snapshot_.id, metadata_kind, std::move(text));
  return Finished{std::move(table_), std::move(list), std::move(file)};
}

}  // namespace queen::iceberg
