#include "sink/table/adoption.h"

#include <utility>

#include "sink/commit/stored_window.h"
#include "sink/table/window_files.h"

namespace queen::sink {
namespace {

constexpr std::int64_t kAdoptionSliceUs = 2 * kSecondUs;

}  // namespace

Adoption::Adoption(QueueContext& context, Lease& lease, iceberg::SnapshotBuilder builder,
                   const Committed& pointer, std::uint64_t table_k)
    : context_(context),
      lease_(lease),
      builder_(std::move(builder)),
      table_k_(table_k),
      next_{pointer.k, pointer.manifest, pointer.t_end} {}

Task<std::optional<RunStop>> Adoption::read_windows() {
  const std::int64_t until = context_.now_us() + kAdoptionSliceUs;
  while (!complete() && builder_.pending_files() < iceberg::kManifestFilesMax && context_.now_us() < until) {
    auto stop = co_await read_window();
    if (stop) co_return stop;
  }
  co_return std::nullopt;
}

// A lifecycle rule may have removed objects, and one missing file would fail every scan of the table.
Task<tl::expected<bool, RunStop>> Adoption::has_objects(const Manifest& manifest) {
  for (const ManifestObject& object : manifest.objects) {
    if (context_.interrupt.any()) co_return tl::unexpected(RunStop{QueueState::drained, ""});
    auto bytes = co_await head_object(context_, lease_, object.key);
    if (!bytes) co_return tl::unexpected(std::move(bytes.error()));
    if (*bytes == object.bytes) continue;
    if (const auto suppressed = context_.sink.limit.allow("omit", context_.now_us(), kLogIntervalUs))
      context_.log.warn("table_object_missing",
                        {{"k", manifest.bounds.k}, {"key", object.key}, {"suppressed", *suppressed}});
    co_return false;
  }
  co_return true;
}

Task<std::optional<RunStop>> Adoption::read_window() {
  auto text = co_await get_manifest_text(context_, lease_, next_.key);
  if (!text) co_return std::move(text.error());
  Result<Manifest> manifest =
      *text ? parse_manifest_at(next_.key, **text) : Error{Errc::not_found, "no such key"};
  if (manifest && (manifest->bounds.k != next_.k || manifest->bounds.t_end > next_.t_end_max))
    manifest = Error{Errc::corrupt, "it is not the manifest of the committed window"};
  if (!manifest) {
    // Only this manifest could tell where the earlier ones are.
    context_.log.warn("table_history_ends", {{"key", next_.key}, {"error", manifest.error().what}});
    builder_.count_omitted_windows(next_.k - table_k_);
    next_.k = table_k_;
    co_return std::nullopt;
  }
  tl::expected<bool, RunStop> present = false;
  if (lake::parse_format(manifest->format) == lake::Format::parquet)
    present = co_await has_objects(*manifest);
  if (!present) co_return std::move(present.error());
  if (*present) {
    add_window(builder_, *manifest, context_.sink.unit.bucket);
  } else {
    builder_.count_omitted_windows(1);
  }
  next_ = {next_.k - 1, previous_manifest_key(*manifest, next_.key), manifest->bounds.t_start};
  co_return std::nullopt;
}

}  // namespace queen::sink
