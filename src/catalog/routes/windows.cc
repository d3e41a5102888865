// GET /api/v1/lake/queues/:queue/windows.
#include <algorithm>
#include <span>

#include "api/common/query.h"
#include "base/text.h"
#include "catalog/routes/routes.h"
#include "json/writer.h"
#include "sink/format/manifest.h"

namespace queen::catalog {
namespace {

constexpr std::int64_t kWindowsDefault = 50, kWindowsMax = 200;
constexpr std::size_t kLostRangesShownMax = 100;
// A request holds the summaries of all its windows, and the owner of the bucket chooses their text.
constexpr std::size_t kSummaryBytesMax = 8 << 10;

// NOLINTNEXTLINE(performance-unnecessary-value-param): the signature of ObjectReader::Read::convert
Result<std::string> summarize_manifest(const std::string& /*key*/, Bytes object) {
  const auto manifest = sink::parse_manifest(object);
  if (!manifest) return manifest.error();
  if (!lake::parse_format(manifest->format)) return Error{Errc::corrupt, "the format is unknown"};
  std::string text;
  JsonWriter out(text);
  out.open('{').name("k").number(manifest->bounds.k).name("format").text(manifest->format);
  out.name("start").instant(manifest->bounds.t_start).name("end").instant(manifest->bounds.t_end);
  out.name("committedAt").instant(manifest->committed_at_us);
  out.name("records").number(manifest->records).name("bytes").number(manifest->bytes);
  out.name("objects").number(manifest->objects.size()).name("partitions").number(manifest->partitions);
  std::uint64_t lost_records = 0;
  for (const sink::LostRange& range : manifest->lost) lost_records += range.count();
  out.name("lostRecords").number(lost_records).name("lost").open('[');
  const std::span lost(manifest->lost);
  for (const sink::LostRange& range : lost.first(std::min(lost.size(), kLostRangesShownMax))) {
    if (text.size() + json_string(range.partition).size() > kSummaryBytesMax) break;
    out.open('{').name("partition").text(range.partition);
    out.name("from").number(range.from).name("to").number(range.to).close('}');
  }
  out.close(']').close('}');
  return text;
}

// `objects` are the windows from `newest` downwards.
std::string windows_json(const std::string& queue, std::uint64_t newest,
                         const std::vector<ObjectReader::Object>& objects) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("queue").text(to_valid_utf8(queue)).name("windows").open('[');
  for (const auto& object : objects)
    if (object) out.raw(**object);
  out.close(']').name("unreadable").open('[');
  for (std::size_t i = 0; i < objects.size(); ++i)
    if (!objects[i]) out.number(newest - i);
  const std::uint64_t older = newest - objects.size();
  out.close(']').name("next").number_or_null(older > 0 ? std::optional(older + 1) : std::nullopt).close('}');
  return text;
}

// The pointer only selects one of the two spellings of a long queue name. Its key is never read.
sink::LakePath manifest_path(const sink::LakePath& path, const sink::Committed& committed) {
  const auto full = sink::unshortened(path);
  return full && sink::manifest_key(*full, committed.k) == committed.manifest ? *full : path;
}

}  // namespace

void list_windows(LakeRequest request) {
  api::Query query([&](std::string_view name) { return request.http().query_value(name); });
  const std::int64_t before = query.integer("before").value_or(INT64_MAX);
  const std::int64_t limit = query.integer("limit").value_or(kWindowsDefault);
  if (before < 1) query.fail("before", "at least 1");
  if (limit < 1 || limit > kWindowsMax) query.fail("limit", fmt::format("from 1 to {}", kWindowsMax));
  if (!query.error().empty()) return request.send(api::query_error_response(query.error()));
  if (!request.lake) return request.send(lake_not_configured());
  const std::string& queue = request.http().params.at(0);
  const auto found = request.rows().pointer(queue);
  if (!found) return request.send(api::error_response("lake_unavailable", found.error().what));

  const CommitPointer pointer = found->value_or(CommitPointer());
  const sink::LakePath path = manifest_path(request.lake->path(queue), pointer.committed);
  const std::uint64_t newest = std::min(pointer.committed.k, static_cast<std::uint64_t>(before - 1));
  ObjectReader::Read read{request.lake, {}, pointer.created_us, summarize_manifest};
  for (std::uint64_t k = newest; k > 0 && std::ssize(read.keys) < limit; --k)
    read.keys.push_back(sink::manifest_key(path, k));
  request.objects->read(read, request.context->deadlines,
                        [reply = std::move(request.inbound.reply), queue, newest](const auto& objects) {
                          reply->send(objects
                                          ? api::json_response(200, windows_json(queue, newest, *objects))
                                          : api::error_response("lake_unavailable", objects.error().what));
                        });
}

}  // namespace queen::catalog
