// The report of `queenctl data verify` as text and as JSON.
#include "cli/data/verify.h"
#include "cli/framework/output.h"
#include "json/writer.h"
#include "store/checkpoint/checkpoint_file.h"

namespace queen::cli {
namespace {

std::uint64_t total_rows(const store::StoreFileInfo& facts) {
  std::uint64_t rows = 0;
  for (const auto of_table : facts.rows) rows += of_table;
  return rows;
}

std::string text_of(const Finding& finding) {
  std::string line = finding.severity == Severity::damage ? "damage" : "note  ";
  line += fmt::format(" {} ", name_of(finding.kind));
  std::string where = finding.path;
  if (finding.position) where += fmt::format("{}byte {}", where.empty() ? "" : " ", *finding.position);
  if (!finding.keyspace.empty())
    where += fmt::format("{}keyspace {}", where.empty() ? "" : " ", finding.keyspace);
  if (!finding.key.empty()) where += fmt::format(" key {}", store::describe_key(finding.key));
  if (!where.empty()) line += where + ": ";
  line += finding.what;
  if (finding.boot == Boot::refused) line += " [a node refuses to boot]";
  return printable(line);
}

std::string text_of(const VerifyReport& report) {
  const qlog::VerifySummary& logs = report.logs;
  std::string out;
  for (const auto& finding : report.findings) out += text_of(finding) + "\n";
  if (report.left_out > 0) out += fmt::format("… and {} more\n", report.left_out);
  out += fmt::format(
      "{}: store of {} rows at transaction {}; {} logs, {} files, {} bytes, {} message records, "
      "{} entries; last entry {}, {} to replay at boot\n",
      report.directory, total_rows(report.store), report.store.transaction, logs.logs, logs.files, logs.bytes,
      logs.message_records, logs.entries, logs.last_index, logs.entries_to_replay);
  return out;
}

std::string json_of(const Finding& finding) {
  JsonObject out;
  out.add("severity", finding.severity == Severity::damage ? "damage" : "note");
  out.add("kind", name_of(finding.kind));
  out.add("refusesBoot", finding.boot == Boot::refused);
  out.add("what", finding.what);
  out.raw("path", finding.path.empty() ? "null" : json_bytes(finding.path));
  out.add("position", finding.position);
  if (!finding.keyspace.empty()) out.add("keyspace", finding.keyspace);
  if (!finding.key.empty()) out.add("keyHex", hex_lower(finding.key));
  return out.str();
}

}  // namespace

std::string VerifyReport::as_text() const {
  std::string out = text_of(*this);
  for (const VerifyReport& group : groups) out += text_of(group);
  out += damaged ? fmt::format("DAMAGED; a node {}\n", would_boot ? "would still boot" : "refuses to boot")
                 : "healthy\n";
  return out;
}

std::string VerifyReport::as_json() const {
  std::string list;
  for (const auto& finding : findings) list += (list.empty() ? "" : ",\n  ") + json_of(finding);
  JsonObject store_facts, log_facts, out;
  store_facts.add("there", store.exists)
      .add("bytes", store.bytes)
      .add("rows", total_rows(store))
      .add("transaction", store.transaction);
  log_facts.add("logs", logs.logs)
      .add("files", logs.files)
      .add("bytes", logs.bytes)
      .add("messageRecords", logs.message_records)
      .add("entries", logs.entries)
      .add("lastIndex", logs.last_index)
      .add("entriesToReplay", logs.entries_to_replay)
      .add("entriesCut", logs.entries_truncated);
  out.add("directory", directory)
      .add("healthy", !damaged)
      .add("wouldBoot", would_boot)
      .raw("findings", "[" + list + "]")
      .add("findingsLeftOut", left_out)
      .raw("store", store_facts.str())
      .raw("logs", log_facts.str());
  std::string others;
  for (const VerifyReport& group : groups) others += (others.empty() ? "" : ",") + group.as_json();
  if (!groups.empty()) out.raw("groups", "[" + others + "]");
  return out.str() + "\n";
}

}  // namespace queen::cli
