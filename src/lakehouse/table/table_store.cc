#include "table/table_store.h"

#include <memory>
#include <utility>
#include <vector>

#include "sink_runtime/bucket/stored_window.h"
#include "sink_runtime/context/on_builder.h"
#include "table/window_files.h"

namespace queen::sink {
namespace {

constexpr const char* kAvroContentType = "application/avro";

std::unexpected<TableError> table_stopped(RunStop stop) {
  return std::unexpected(TableError{std::move(stop)});
}

std::unexpected<TableError> table_damaged(std::string_view location, std::string_view why) {
  return std::unexpected(TableError{cannot_read(location, why), true});
}

std::unexpected<TableError> table_failed(const Error& error) {
  return std::unexpected(
      TableError{{QueueState::failed, "Iceberg table: " + error.what}, error.code == Errc::corrupt});
}

constexpr const char* kMetadataContentType = "application/gzip";

}  // namespace

Task<TableResult<Bytes>> TableStore::download(std::string location) {
  const auto key = iceberg::key_of(location, context_.sink.unit.bucket);
  if (!key) co_return table_damaged(location, "it is in another bucket");
  // The locations of Iceberg files are read from the bucket, so they are untrusted, and must not lead to the
  // table of another queue or tenant.
  if (!is_table_file_key(context_.path, *key))
    co_return table_damaged(location, "it is not a file of this queue's table");

  auto content = co_await get_object(context_, lease_, *key, iceberg::kFileBytesMax);
  if (!content) co_return table_stopped(std::move(content.error()));
  if (!*content) co_return table_damaged(location, "no such key");
  if (!iceberg::matches_name(location, **content))
    co_return table_damaged(location, "its content does not match the hash in its name");
  co_return std::move(**content);
}

Task<TableResult<void>> TableStore::upload(iceberg::File file, std::string content_type) {
  const std::string key = iceberg::key_of(file.location, context_.sink.unit.bucket).value();
  auto body = std::make_shared<const Bytes>(std::move(file.content));
  auto uploaded = co_await put_object(context_, lease_, key, std::move(body), std::move(content_type));
  if (!uploaded) co_return table_stopped(std::move(uploaded.error()));
  co_return TableResult<void>();
}

Task<TableResult<StoredTable>> TableStore::load(std::string location, Listed listed) {
  const auto json = co_await download(location);
  if (!json) co_return std::unexpected(json.error());
  auto metadata = iceberg::parse_table_metadata(
      *json, std::min(iceberg::kFileBytesMax, download_bytes_max(context_.sink.unit, context_.sink.node)));
  if (!metadata) co_return table_damaged(location, metadata.error().what);

  const std::string list_location =
      (listed == Listed::oldest ? metadata->snapshots.front() : metadata->snapshots.back()).manifest_list;
  const auto list = co_await download(list_location);
  if (!list) co_return std::unexpected(list.error());
  const auto decode = [&list] { return iceberg::decode_manifest_list(*list); };
  auto manifests = co_await on_builder(context_.sink, decode);
  if (!manifests) co_return table_failed(manifests.error());
  co_return StoredTable{{*std::move(metadata), *std::move(manifests)}, std::move(location)};
}

Task<TableResult<std::vector<ManifestObject>>> TableStore::objects_in(iceberg::ManifestFile manifest) {
  const auto content = co_await download(manifest.location);
  if (!content) co_return std::unexpected(content.error());
  const auto decode = [&content] { return iceberg::decode_manifest(*content); };
  const auto files = co_await on_builder(context_.sink, decode);
  if (!files) co_return table_damaged(manifest.location, files.error().what);
  std::vector<ManifestObject> objects;
  for (const iceberg::DataFile& file : *files)
    if (auto key = iceberg::key_of(file.location, context_.sink.unit.bucket))
      objects.push_back({std::move(*key), file.bytes, file.records, "", std::nullopt, file.columns});
  co_return objects;
}

template <class T>
Task<TableResult<T>> TableStore::read_part(std::string key,
                                           Result<T> (*parse)(std::string_view, std::string_view)) {
  const auto text = co_await get_manifest_text(context_, lease_, key);
  if (!text) co_return table_stopped(text.error());
  if (!*text) co_return table_damaged(key, "no such key");
  auto part = parse(key, **text);
  if (!part) co_return table_damaged(key, part.error().what);
  co_return std::move(*part);
}

Task<TableResult<void>> TableStore::apply_changes(iceberg::SnapshotBuilder& builder, std::string inventory) {
  const auto root = co_await read_part(std::move(inventory), parse_inventory);
  if (!root) co_return std::unexpected(root.error());
  std::vector<LiveFile> removed;
  for (const std::string& key : root->removed) {
    const auto page = co_await read_part(key, parse_page);
    if (!page) co_return std::unexpected(page.error());
    std::ranges::copy_if(page->files, std::back_inserter(removed), &LiveFile::parquet);
  }
  const auto done = co_await remove_files(builder, std::move(removed));
  if (!done) co_return done;

  for (const std::string& key : root->added) {
    const auto page = co_await read_part(key, parse_page);
    if (!page) co_return std::unexpected(page.error());
    for (const LiveFile& file : page->files) add_live_file(builder, file, context_.sink.unit.bucket);
  }
  co_return done;
}

// Removes `files` from the Iceberg snapshot that is being built. Reads only the Iceberg manifests whose
// partitions overlap the files, newest first, until it has found them all. A file that the table never had is
// ignored.
Task<TableResult<void>> TableStore::remove_files(iceberg::SnapshotBuilder& builder,
                                                 std::vector<LiveFile> files) {
  std::set<std::string> locations, searched;
  std::int64_t min_ts = INT64_MAX, max_ts = 0;
  for (const LiveFile& file : files) {
    locations.insert(iceberg::location_of(context_.sink.unit.bucket, file.object.key));
    min_ts = std::min(min_ts, file.min_ts);
    max_ts = std::max(max_ts, file.max_ts);
  }

  for (std::size_t index = builder.manifests().size(); index-- > 0 && !locations.empty();) {
    const iceberg::ManifestFile manifest = builder.manifests()[index];
    if (manifest.partition_max < iceberg::partition_of(manifest.partitioning, min_ts) ||
        manifest.partition_min > iceberg::partition_of(manifest.partitioning, max_ts) ||
        !searched.insert(manifest.location).second)
      continue;
    const auto content = co_await download(manifest.location);
    if (!content) co_return std::unexpected(content.error());
    const auto remove = [&] { return builder.remove_files(index, *content, locations); };
    const Status removed = co_await on_builder(context_.sink, remove);
    if (!removed) co_return table_failed(removed.error());

    if (builder.pending_files() < 2 * iceberg::kManifestFilesMax) continue;
    const auto written = co_await write_manifests(builder);
    if (!written) co_return written;
    // Starts the search again, because writing may have merged Iceberg manifests that were not searched yet.
    index = builder.manifests().size();
  }
  co_return TableResult<void>();
}

Task<TableResult<void>> TableStore::write_manifests(iceberg::SnapshotBuilder& builder) {
  // Combining Iceberg manifests takes memory outside the memory budget, as encoding a data object does, so it
  // needs an upload slot too.
  const bool is_small = builder.pending_files() == 1 && builder.merge_inputs().empty();
  const WindowSlot slot =
      co_await context_.sink.acquire_window_slot(is_small ? UploadSize::small : UploadSize::any);
  while (builder.pending_files() > 0) {
    std::vector<Bytes> inputs;
    const std::vector<std::string> locations = builder.merge_inputs();
    for (const std::string& location : locations) {
      auto input = co_await download(location);
      if (!input) co_return std::unexpected(std::move(input.error()));
      inputs.push_back(std::move(*input));
    }
    const auto encode_next = [&builder, &inputs] { return builder.write_manifest(inputs); };
    auto manifest = co_await on_builder(context_.sink, encode_next);
    if (!manifest) co_return table_failed(manifest.error());
    const auto uploaded = co_await upload(std::move(*manifest), kAvroContentType);
    if (!uploaded) co_return uploaded;
  }
  co_return TableResult<void>();
}

Task<TableResult<StoredTable>> TableStore::write_snapshot(iceberg::SnapshotBuilder& builder) {
  auto written = co_await write_manifests(builder);
  if (!written) co_return std::unexpected(std::move(written.error()));
  const auto finish = [&builder] { return std::move(builder).finish(iceberg::FileKind::gzip_metadata); };
  auto finished = co_await on_builder(context_.sink, finish);
  if (!finished) co_return table_failed(finished.error());

  StoredTable stored{std::move(finished->table), finished->metadata.location};
  written = co_await upload(std::move(finished->manifest_list), kAvroContentType);
  if (written) written = co_await upload(std::move(finished->metadata), kMetadataContentType);
  if (!written) co_return std::unexpected(std::move(written.error()));
  co_return stored;
}

Task<TableResult<StoredTable>> TableStore::write_moved(iceberg::Table table, std::string location) {
  using enum iceberg::FileKind;
  const WindowSlot slot = co_await context_.sink.acquire_window_slot();
  table.metadata.location = location;
  for (iceberg::ManifestFile& listed : table.manifests) {
    auto content = co_await download(listed.location);
    if (!content) co_return std::unexpected(std::move(content.error()));
    iceberg::File copy = iceberg::make_file(location, table.snapshot_id(), manifest, *std::move(content));
    listed.location = copy.location;
    auto copied = co_await upload(std::move(copy), kAvroContentType);
    if (!copied) co_return std::unexpected(std::move(copied.error()));
  }

  iceberg::Snapshot& current = table.metadata.snapshots.back();
  const auto encode_list = [&] {
    return iceberg::encode_manifest_list(table.metadata, current, table.manifests);
  };
  auto content = co_await on_builder(context_.sink, encode_list);
  if (!content) co_return table_failed(content.error());
  iceberg::File list = iceberg::make_file(location, current.id, manifest_list, *std::move(content));
  current.manifest_list = list.location;

  iceberg::File file = iceberg::make_file(location, current.id, iceberg::FileKind::gzip_metadata,
                                          table.compressor.compress(table.metadata));
  StoredTable stored{std::move(table), file.location};
  auto written = co_await upload(std::move(list), kAvroContentType);
  if (written) written = co_await upload(std::move(file), kMetadataContentType);
  if (!written) co_return std::unexpected(std::move(written.error()));
  co_return stored;
}

Task<bool> TableStore::write_hint(std::string location) {
  if (lease_.lost() || lease_.overdue()) co_return false;
  iceberg::File hint = iceberg::make_version_hint(location);
  const std::string key = iceberg::key_of(hint.location, context_.sink.unit.bucket).value();
  auto body = std::make_shared<const Bytes>(std::move(hint.content));
  s3::PutOptions options;
  options.content_type = "text/plain";

  const auto put = co_await context_.sink.store.put(key, std::move(body), std::move(options));
  if (!put.ok() && !lease_.lost())
    context_.record_error("put_failed", format_error("put " + key, *put.error));
  co_return put.ok();
}

}  // namespace queen::sink
