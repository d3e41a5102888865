#include "cli/lake/show.h"

#include <fmt/format.h>

#include "base/text.h"
#include "json/writer.h"
#include "lake/record_reader.h"
#include "wire/content.h"

namespace queen::cli {
namespace {

using EachWindow = std::function<Result<bool>(const sink::Manifest& manifest)>;  // false stops

Status each_window(LakeBucket& bucket, const LakeTimeRange& range, const EachWindow& each) {
  auto windows = LakeWindows::find(bucket);
  if (!windows) return windows.error();
  if (auto loaded = windows->load_inventory(std::nullopt, range); !loaded) return loaded;
  const auto first = windows->first_ending_after(range.from);
  if (!first) return first.error();
  for (std::uint64_t k = *first; k <= windows->last(); ++k) {
    const auto found = windows->read(k);
    if (!found) return found.error();
    if (found->bounds.t_start >= range.to) break;
    const auto more = each(*found);
    if (!more) return more.error();
    if (!*more) break;
  }
  return {};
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
