#include "cli/lake/show.h"

#include <fmt/format.h>

#include "base/text.h"
#include "json/writer.h"
#include "lake/record_reader.h"
#include "wire/content.h"

namespace queen::cli {
namespace {

using EachWindow = std::function<Result<bool>(const sink::Manifest& manifest)>;  // false stops

// Returns nullopt past the last window, or `corrupt` if window `k` is missing but later ones exist.
Result<std::optional<sink::Manifest>> window(LakeBucket& bucket, std::uint64_t k) {
  auto manifest = bucket.manifest(k);
  const std::string key = sink::manifest_key(bucket.path(), k);
  if (!manifest && manifest.error().code == Errc::corrupt)
    return Error{Errc::corrupt, key + ": " + manifest.error().what};
  if (!manifest || *manifest) return manifest;
  const auto above = bucket.window_above(k);
  if (!above) return above.error();
  if (*above) return Error{Errc::corrupt, fmt::format("{} is missing, but window {} exists", key, **above)};
  if (k == 1)
    return Error{Errc::not_found, fmt::format("no windows found for queue {}: {} is not in the bucket",
                                              bucket.path().queue, key)};
  return std::optional<sink::Manifest>();
}

// Uses exponential search to find the first window that ends after `from`, or one past the last.
Result<std::uint64_t> first_window(LakeBucket& bucket, std::int64_t from) {
  std::uint64_t low = 1, high = 1;
  for (;; high *= 2) {
    const auto found = window(bucket, high);
    if (!found) return found.error();
    if (!*found || (*found)->bounds.t_end > from) break;
    low = high + 1;
  }
  while (low < high) {
    const std::uint64_t middle = low + (high - low) / 2;
    const auto found = window(bucket, middle);
    if (!found) return found.error();
    if (!*found || (*found)->bounds.t_end > from)
      high = middle;
    else
      low = middle + 1;
  }
  return low;
}

Status each_window(LakeBucket& bucket, const LakeTimeRange& range, const EachWindow& each) {
  const auto first = first_window(bucket, range.from);
  if (!first) return first.error();
  for (std::uint64_t k = *first;; ++k) {
    const auto found = window(bucket, k);
    if (!found) return found.error();
    if (!*found || (*found)->bounds.t_start >= range.to) return {};
    const auto more = each(**found);
    if (!more) return more.error();
    if (!*more) return {};
  }
}

std::string line_of(const sink::Manifest& manifest, ListFormat text) {
  const std::string start = iso_micros(manifest.bounds.t_start), end = iso_micros(manifest.bounds.t_end);
  if (text == ListFormat::plain)
    return fmt::format("{:>10} {} {} {:>6} objects {:>10} records {:>12} bytes", manifest.bounds.k, start,
                       end, manifest.objects.size(), manifest.records, manifest.bytes);
  std::string keys;
  for (const auto& object : manifest.objects) keys += (keys.empty() ? "" : ",") + json_string(object.key);
  JsonObject out;
  out.add("k", manifest.bounds.k)
      .add("tStart", start)
      .add("tEnd", end)
      .raw("objects", "[" + keys + "]")
      .add("records", manifest.records)
      .add("bytes", manifest.bytes)
      .add("format", manifest.format)
      .add("compression", manifest.compression)
      .add("layout", manifest.layout)
      .add("recordsLost", sink::count_of(manifest.lost));
  return out.str();
}

std::string line_of(const lake::ReadRecord& record) {
  std::string fields, payload(record.content().json());
  wire::append_content_fields(fields, record.content());
  // Parquet preserves line breaks between JSON tokens. Replace them to keep the record on one line.
  for (char& c : payload)
    if (c == '\n' || c == '\r') c = ' ';
  return fmt::format(R"({{"partition":{},"offset":{},"transactionId":{},"ts":"{}"{},"payload":{}}})",
                     json_string(record.partition), record.offset, json_string(record.transaction_id),
                     iso_micros(record.ts), fields, payload);
}

}  // namespace

Status list_windows(LakeBucket& bucket, const LakeTimeRange& range, ListFormat text,
                    const LineCallback& line) {
  return each_window(bucket, range, [&](const sink::Manifest& manifest) -> Result<bool> {
    return line(line_of(manifest, text));
  });
}

Status print_records(LakeBucket& bucket, const LakeTimeRange& range,
                     const std::optional<std::string>& partition, const LineCallback& line) {
  return each_window(bucket, range, [&](const sink::Manifest& manifest) -> Result<bool> {
    for (const auto& object : manifest.objects) {
      if (partition && object.run && object.run->partition != *partition) continue;
      auto more = bucket.each_record(object, [&](const lake::ReadRecord& record) {
        const bool wanted = range.has(record.ts) && (!partition || record.partition == *partition);
        return !wanted || line(line_of(record));
      });
      if (!more || !*more) return more;
    }
    return true;
  });
}

}  // namespace queen::cli
