#include "sink/table/table_store.h"

#include <memory>
#include <utility>
#include <vector>

#include "sink/commit/bucket_calls.h"
#include "sink/runtime/on_builder.h"

namespace queen::sink {
namespace {

constexpr const char* kAvroContentType = "application/avro";

tl::unexpected<TableError> table_stopped(RunStop stop) {
  return tl::unexpected(TableError{std::move(stop)});
}

tl::unexpected<TableError> table_damaged(std::string_view location, std::string_view why) {
  return tl::unexpected(TableError{cannot_read(location, why), true});
}

tl::unexpected<TableError> table_failed(const Error& error) {
  return tl::unexpected(
      TableError{{QueueState::failed, "Iceberg table: " + error.what}, error.code == Errc::corrupt});
}

}  // namespace

Task<TableResult<Bytes>> TableStore::download(std::string location) {
  const auto key = iceberg::key_of(location, context_.sink.unit.bucket);
  if (!key) co_return table_damaged(location, "it is in another bucket");
  // Locations come from the bucket, and must not lead to the table of another queue or tenant.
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
  auto stop = co_await put_object(context_, lease_, key, std::move(body), std::move(content_type));
  if (stop) co_return table_stopped(std::move(*stop));
  co_return TableResult<void>();
}

Task<TableResult<StoredTable>> TableStore::load(std::string location) {
  const auto json = co_await download(location);
  if (!json) co_return tl::unexpected(json.error());
  auto metadata = iceberg::parse_table_metadata(*json);
  if (!metadata) co_return table_damaged(location, metadata.error().what);
  const std::string list_location = metadata->snapshots.back().manifest_list;
  const auto list = co_await download(list_location);
  if (!list) co_return tl::unexpected(list.error());
  const auto decode = [&list] { return iceberg::decode_manifest_list(*list); };
  auto manifests = co_await on_builder(context_.sink, decode);
  if (!manifests) co_return table_failed(manifests.error());
  co_return StoredTable{{*std::move(metadata), *std::move(manifests)}, std::move(location)};
}

Task<TableResult<void>> TableStore::write_manifests(iceberg::SnapshotBuilder& builder) {
  // A merge takes memory outside the budget, as an object does.
  const WindowSlot slot = co_await context_.sink.acquire_window_slot();
  while (builder.pending_files() > 0) {
    std::vector<Bytes> inputs;
    const std::vector<std::string> locations = builder.merge_inputs();
    for (const std::string& location : locations) {
      auto input = co_await download(location);
      if (!input) co_return tl::unexpected(std::move(input.error()));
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
  if (!written) co_return tl::unexpected(std::move(written.error()));
  const auto finish = [&builder] { return std::move(builder).finish(); };
  auto finished = co_await on_builder(context_.sink, finish);
  if (!finished) co_return table_failed(finished.error());
  StoredTable stored{std::move(finished->table), finished->metadata.location};
  written = co_await upload(std::move(finished->manifest_list), kAvroContentType);
  if (written) written = co_await upload(std::move(finished->metadata), "application/json");
  if (!written) co_return tl::unexpected(std::move(written.error()));
  co_return stored;
}

Task<TableResult<StoredTable>> TableStore::write_moved(iceberg::Table table, std::string location) {
  using enum iceberg::FileKind;
  const WindowSlot slot = co_await context_.sink.acquire_window_slot();
  table.metadata.location = location;
  for (iceberg::ManifestFile& listed : table.manifests) {
    auto content = co_await download(listed.location);
    if (!content) co_return tl::unexpected(std::move(content.error()));
    iceberg::File copy = iceberg::make_file(location, table.snapshot_id(), manifest, *std::move(content));
    listed.location = copy.location;
    auto copied = co_await upload(std::move(copy), kAvroContentType);
    if (!copied) co_return tl::unexpected(std::move(copied.error()));
  }
  iceberg::Snapshot& current = table.metadata.snapshots.back();
  const auto encode_list = [&] {
    return iceberg::encode_manifest_list(table.metadata, current, table.manifests);
  };
  auto content = co_await on_builder(context_.sink, encode_list);
  if (!content) co_return table_failed(content.error());
  iceberg::File list = iceberg::make_file(location, current.id, manifest_list, *std::move(content));
  current.manifest_list = list.location;
  iceberg::File file = iceberg::make_file(location, current.id, metadata, iceberg::encode(table.metadata));
  StoredTable stored{std::move(table), file.location};
  auto written = co_await upload(std::move(list), kAvroContentType);
  if (written) written = co_await upload(std::move(file), "application/json");
  if (!written) co_return tl::unexpected(std::move(written.error()));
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
