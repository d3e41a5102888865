// `queenctl doctor`.
#include <algorithm>
#include <array>

#include "cli/commands/doctor/report.h"
#include "cli/commands/groups.h"
#include "cli/framework/json_view.h"
#include "cli/lake/connection.h"
#include "json/writer.h"

namespace queen::cli {
namespace doctor {
namespace {

// By Level.
constexpr std::array<std::string_view, 4> kLevelNames = {"ok", "skipped", "warning", "failure"};
constexpr std::array<Color, 4> kLevelColors = {Color::green, Color::faint, Color::yellow, Color::red};

std::string url_of(const Finding& finding, const std::string& server) {
  return finding.link.empty() ? "" : server + "/" + finding.link;
}

void print_as_text(Output& out, const Report& report, const std::string& server) {
  std::size_t width = 0;
  for (const Finding& finding : report) width = std::max(width, finding.check.size());
  for (const Finding& finding : report) {
    const auto level = static_cast<std::size_t>(finding.level);
    out.colored(fmt::format("{:<9}", kLevelNames[level]), kLevelColors[level]);
    out.line(fmt::format("{:<{}}  {}", finding.check, width, finding.detail));
    if (!finding.remedy.empty()) out.line(fmt::format("{:<{}}-> {}", "", width + 11, finding.remedy));
    for (const std::string& line : {finding.command, url_of(finding, server)})
      if (!line.empty()) out.line(fmt::format("{:<{}}{}", "", width + 14, line));
  }
}

void print_as_document(Output& out, const Report& report, const std::string& server) {
  std::vector<std::string> rows;
  for (const Finding& finding : report) {
    JsonObject row;
    row.text("check", finding.check).text("result", kLevelNames[static_cast<std::size_t>(finding.level)]);
    row.text("detail", to_valid_utf8(finding.detail)).text_or_null("remedy", finding.remedy);
    row.text_or_null("command", finding.command).text_or_null("link", url_of(finding, server));
    rows.push_back(row.str());
  }
  out.document(json_array(rows));
}

Outcome run_checks(Invocation& in) {
  const auto client = in.client();
  if (!client) return client.error();
  Report report;
  const bool reached = check_node(**client, report);
  // A node that is not ready would hold the reads of the access check until they time out.
  const bool ready = report.front().level == Level::ok;
  if (ready) check_access(**client, report);
  if (reached) check_members(**client, report);
  if (ready) check_queues(**client, in.integer("lag").value_or(300), report);
  check_bucket(in, report);
  const std::string& server = (*client)->endpoint().url;
  in.out().format() == Format::table ? print_as_text(in.out(), report, server)
                                     : print_as_document(in.out(), report, server);
  if (!reached) return Exit::server;
  return std::ranges::count(report, Level::failure, &Finding::level) > 0 ? Exit::user : Exit::ok;
}

}  // namespace
}  // namespace doctor

Command doctor_command() {
  std::vector<Option> options = bucket_options();
  options.push_back(
      Option{"--lag", Type::seconds, "Report a backlog from this age; 5m if absent"}.within(0, INT32_MAX));
  return {.name = "doctor",
          .summary = "Check a node, its peers, queues and bucket, and say what to change",
          .options = std::move(options),
          .examples = {"queenctl doctor --server https://queen.example.com:6632",
                       "(set -a; . /etc/queen/queen.env; queenctl doctor)"},
          .run = doctor::run_checks,
          .details =
              "It checks readiness, versions, clocks, authentication and TLS, and shows the "
              "broker's advice. With the sink's\n"
              "QUEEN_S3_* variables, it also lists the bucket and writes, reads and deletes "
              "PREFIX/_queenctl-doctor.\n"
              "The status is 1 if a check fails, and 2 if the node cannot be reached. Warnings do "
              "not change it."};
}

}  // namespace queen::cli
