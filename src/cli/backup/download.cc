#include "cli/backup/download.h"

#include <fmt/format.h>

#include "base/text.h"
#include "cli/framework/json_view.h"

namespace queen::cli {
namespace {

constexpr std::string_view kBackupsRoute = "/api/v1/system/backups";
constexpr std::int64_t kCreateBackupTimeoutMs = 3'600'000;  // the node copies its store before it responds
constexpr std::int64_t kReleaseBackupTimeoutMs = 10'000;

Expected<replica::Chunk> fetch_chunk(HttpClient& client, const std::string& route, std::uint64_t number) {
  const auto body = client.call({.path = fmt::format("{}/chunks/{}", route, number)});
  if (!body) return body.error();
  auto message = replica::decode_snapshot_message(*body);
  auto* chunk =
      message && message->chunk_number == number ? std::get_if<replica::Chunk>(&message->body) : nullptr;
  if (chunk == nullptr) return Outcome(Exit::server, fmt::format("chunk {} was damaged in transit", number));
  return std::move(*chunk);
}

Outcome copy_chunks(HttpClient& client, const std::string& route, const broker::BackupManifest& manifest,
                    const ByteSink& sink, Progress& progress) {
  ArchiveWriter archive(manifest, sink);
  if (auto begun = archive.begin(); !begun) return begun.error();
  const std::uint64_t total_bytes = manifest.bytes();
  for (std::uint64_t number = 0, bytes = 0; !archive.complete(); ++number) {
    const auto chunk = fetch_chunk(client, route, number);
    if (!chunk) return chunk.error();
    for (const replica::FilePiece& piece : chunk->pieces) {
      if (auto written = archive.write(piece); !written) return written.error();
      bytes += piece.bytes.size();
    }
    progress.update(bytes, total_bytes);
  }
  return Exit::ok;
}

}  // namespace

Expected<broker::BackupManifest> download_backup(HttpClient& client, const ByteSink& sink,
                                                 Progress& progress) {
  const auto created = client.call({.method = "POST",
                                    .path = std::string(kBackupsRoute),
                                    .retry = Retry::brief,
                                    .timeout_ms = kCreateBackupTimeoutMs});
  if (!created) return created.error();
  const JsonView response(*created);
  const std::string route = fmt::format("{}/{}", kBackupsRoute, percent_encode_name(response["id"].text()));
  auto manifest = broker::decode_backup_manifest(response["manifest"].json());
  const Outcome copied =
      manifest ? copy_chunks(client, route, *manifest, sink, progress) : Outcome(manifest.error());
  // If this fails, the node releases the backup when it has been idle for long enough.
  static_cast<void>(client.send({.method = "DELETE",
                                 .path = route,
                                 .retry = Retry::never,
                                 .timeout_ms = kReleaseBackupTimeoutMs,
                                 .interruptible = false}));
  if (!copied.ok()) return copied;
  return std::move(*manifest);
}

}  // namespace queen::cli
