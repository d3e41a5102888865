// The report of `queenctl lake verify` as text and as JSON.
#include <algorithm>

#include "base/text.h"
#include "cli/framework/output.h"
#include "cli/lake/verify.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

std::string text_of(const LakeFinding& finding) {
  std::string line = fmt::format("{:<13}", finding.reason);
  if (finding.k > 0) line += fmt::format(" window {}", finding.k);
  if (!finding.key.empty()) line += " " + finding.key;
  if (finding.partition) line += fmt::format(" partition {}", json_string(*finding.partition));
  if (finding.offset) line += fmt::format(" offset {}", *finding.offset);
  return printable(line + ": " + finding.what);
}

std::string json_of(const LakeFinding& finding) {
  JsonObject out;
  out.add("reason", finding.reason);
  finding.k > 0 ? out.add("k", finding.k) : out.raw("k", "null");
  finding.key.empty() ? out.raw("key", "null") : out.add("key", finding.key);
  out.add("partition", finding.partition).add("offset", finding.offset).add("what", finding.what);
  return out.str();
}

std::string json_of(const TableSummary& table) {
  JsonObject out;
  out.add("metadata", table.metadata).add("snapshot", table.snapshot).add("files", table.files);
  return out.add("records", table.records).add("windowsOmitted", table.windows_omitted).str();
}

}  // namespace

std::string LakeReport::as_text() const {
  std::string out;
  for (const auto& finding : findings.kept()) out += text_of(finding) + "\n";
  if (findings.left_out() > 0) out += fmt::format("… and {} more\n", findings.left_out());
  out += fmt::format("queue {} under {}: {} windows, {} objects, {} records, {} bytes", path.queue,
                     path.prefix, windows, objects, records, bytes);
  if (begin) out += fmt::format(", from {} to {}", iso_micros(*begin), iso_micros(*end));
  if (const std::uint64_t all_lost = std::max(lost, counted_lost); all_lost > 0)
    out += fmt::format("; {} records were lost", all_lost);
  if (skipped > 0)
    out += fmt::format("; {} records from before the sink began the queue were skipped", skipped);
  if (with_broker)
    out += fmt::format("; the commit pointer is at window {}, {} records compared with the broker's log",
                       windows_committed, compared);
  if (table)
    out += fmt::format("\nIceberg table at snapshot {}: {} files, {} records, {} windows omitted",
                       table->snapshot, table->files, table->records, table->windows_omitted);
  out += findings.any() ? "\nWRONG\n" : "\nright\n";
  return out;
}

std::string LakeReport::as_json() const {
  std::string list;
  for (const auto& finding : findings.kept()) list += (list.empty() ? "" : ",\n  ") + json_of(finding);
  JsonObject out;
  out.add("prefix", path.prefix)
      .add("tenant", path.tenant)
      .add("queue", path.queue)
      .add("right", !findings.any())
      .raw("findings", "[" + list + "]")
      .add("findingsLeftOut", findings.left_out())
      .add("windows", windows)
      .add("objects", objects)
      .add("records", records)
      .add("bytes", bytes)
      .add("recordsLost", lost)
      .add("recordsSkipped", skipped)
      .time("from", begin)
      .time("to", end)
      .raw("table", table ? json_of(*table) : "null");
  if (!with_broker) return out.raw("broker", "null").str() + "\n";
  JsonObject broker;
  broker.add("committedWindows", windows_committed).add("recordsCompared", compared);
  broker.add("recordsLost", counted_lost).add("recordsSkipped", skipped);
  return out.raw("broker", broker.str()).str() + "\n";
}

}  // namespace queen::cli
