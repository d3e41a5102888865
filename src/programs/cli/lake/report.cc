// The report of `queenctl lake verify` as text and as JSON.
#include "cli/lake/report.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "cli/framework/output.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

using lake_tools::LakeFinding;
using lake_tools::TableSummary;

std::string description_of(const LakeFinding& finding) {
  if (!finding.assumes_align) return finding.what;
  return finding.what + "; if QUEEN_S3_ALIGN has ever changed, unset it and omit --align";
}

std::string text_of(const LakeFinding& finding) {
  std::string line = fmt::format("{:<13}", finding.reason);
  if (finding.k > 0) line += fmt::format(" window {}", finding.k);
  if (!finding.key.empty()) line += " " + finding.key;
  if (finding.partition) line += fmt::format(" partition {}", json_string(*finding.partition));
  if (finding.offset) line += fmt::format(" offset {}", *finding.offset);
  return printable(line + ": " + description_of(finding));
}

std::string json_of(const LakeFinding& finding) {
  JsonObject out;
  out.add("reason", finding.reason);
  finding.k > 0 ? out.add("k", finding.k) : out.raw("k", "null");
  finding.key.empty() ? out.raw("key", "null") : out.add("key", finding.key);
  out.add("partition", finding.partition).add("offset", finding.offset).add("what", description_of(finding));
  return out.str();
}

std::string json_of(const TableSummary& table) {
  JsonObject out;
  out.add("metadata", table.metadata).add("snapshot", table.snapshot).add("files", table.files);
  return out.add("records", table.records).add("windowsOmitted", table.windows_omitted).str();
}

std::string json_of(const lake_tools::LatestSummary& latest) {
  JsonObject out;
  out.add("metadata", latest.metadata).time("through", latest.through).add("files", latest.files);
  return out.add("rows", latest.rows).add("rowsCompared", latest.rows_compared).str();
}

}  // namespace

std::string report_text(const lake_tools::LakeReport& report) {
  std::string out;
  for (const auto& finding : report.findings.kept()) out += text_of(finding) + "\n";
  if (report.findings.left_out() > 0) out += fmt::format("… and {} more\n", report.findings.left_out());
  out += fmt::format("queue {} under {}: {} windows, {} objects, {} records, {} bytes", report.path.queue,
                     report.path.prefix, report.windows, report.objects, report.records, report.bytes);
  if (report.begin) out += fmt::format(", from {} to {}", iso_micros(*report.begin), iso_micros(*report.end));
  if (const std::uint64_t all_lost = std::max(report.lost, report.counted_lost); all_lost > 0)
    out += fmt::format("; {} records were lost", all_lost);
  if (report.skipped > 0)
    out += fmt::format("; {} records from before the sink began the queue were skipped", report.skipped);
  if (report.with_broker)
    out += fmt::format("; the commit pointer is at window {}, {} records compared with the broker's log",
                       report.windows_committed, report.compared);
  if (report.table)
    out += fmt::format("\nIceberg table at snapshot {}: {} files, {} records, {} windows omitted",
                       report.table->snapshot, report.table->files, report.table->records,
                       report.table->windows_omitted);
  if (report.latest)
    out += fmt::format("\nlatest table through {}: {} files, {} rows, {} of them compared with history",
                       iso_micros(report.latest->through), report.latest->files, report.latest->rows,
                       report.latest->rows_compared);
  out += report.findings.any() ? "\nWRONG\n" : "\nright\n";
  return out;
}

std::string report_json(const lake_tools::LakeReport& report) {
  std::string list;
  for (const auto& finding : report.findings.kept()) list += (list.empty() ? "" : ",\n  ") + json_of(finding);
  JsonObject out;
  out.add("prefix", report.path.prefix)
      .add("tenant", report.path.tenant)
      .add("queue", report.path.queue)
      .add("right", !report.findings.any())
      .raw("findings", "[" + list + "]")
      .add("findingsLeftOut", report.findings.left_out())
      .add("windows", report.windows)
      .add("objects", report.objects)
      .add("records", report.records)
      .add("bytes", report.bytes)
      .add("recordsLost", report.lost)
      .add("recordsSkipped", report.skipped)
      .time("from", report.begin)
      .time("to", report.end)
      .raw("table", report.table ? json_of(*report.table) : "null")
      .raw("latest", report.latest ? json_of(*report.latest) : "null");
  if (!report.with_broker) return out.raw("broker", "null").str() + "\n";
  JsonObject broker;
  broker.add("committedWindows", report.windows_committed).add("recordsCompared", report.compared);
  broker.add("recordsLost", report.counted_lost).add("recordsSkipped", report.skipped);
  return out.raw("broker", broker.str()).str() + "\n";
}

}  // namespace queen::cli
