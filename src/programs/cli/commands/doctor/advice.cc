// The checks that ask the broker: its advice, and the clocks of the other members.
#include <fmt/format.h>

#include "cli/commands/doctor/report.h"
#include "cli/framework/json_view.h"

namespace queen::cli::doctor {
namespace {

// Each request counts partitions for about 100 ms.
constexpr int kAdviceRequestsMax = 100;

void add_advice(JsonView list, const std::string& check, Report& report) {
  const auto rows = list["advice"].elements();
  for (const JsonView row : rows) {
    Finding finding{row["severity"].text() == "failure" ? Level::failure : Level::warning,
                    row["rule"].text(),
                    row["title"].text(),
                    row["remedy"].text(),
                    row["command"].text(),
                    row["link"].text()};
    if (!row["error"].is_null()) finding.detail.append(": ").append(row["error"].text());
    // The advice on a node's warning replaces the finding that /health has given for the same warning.
    if (finding.check == "node_warning")
      std::erase_if(report, [&](const Finding& old) { return finding.detail.ends_with(": " + old.detail); });
    report.push_back(std::move(finding));
  }
  if (const std::int64_t more = list["total"].integer() - std::ssize(rows); more > 0)
    report.push_back({Level::warning, check, fmt::format("{} more problems are not shown", more)});
  else if (!list["complete"].is_true())
    report.push_back({Level::skipped, check, "some queues have not been counted yet"});
  else if (rows.empty())
    report.push_back({Level::ok, check, "nothing needs attention"});
}

}  // namespace

void check_queues(HttpClient& client, std::int64_t lag_seconds, Report& report) {
  for (int requests = 1;; ++requests) {
    const auto body =
        read_or_report(client, fmt::format("/api/v1/advice?lagSeconds={}", lag_seconds), "queues", report);
    if (!body) return;
    if (JsonView(*body)["complete"].json() != "false" || requests == kAdviceRequestsMax)
      return add_advice(JsonView(*body), "queues", report);
  }
}

void check_members(HttpClient& client, Report& report) {
  const auto list = read_or_report(client, "/api/v1/raft/advice", "cluster", report);
  if (!list) return;
  add_advice(JsonView(*list), "cluster", report);
  const std::string members = read_or_report(client, "/api/v1/raft/members", "clocks", report).value_or("");
  const Endpoint& own = client.endpoint();
  for (const JsonView member : JsonView(members)["members"].elements()) {
    if (member["local"].is_true() || !member["reachable"].is_true()) continue;
    // The token is not sent, because /health needs none.
    HttpClient peer({.url = own.url.substr(0, own.url.find("//") + 2) + member["httpAddr"].text(),
                     .ca_file = own.ca_file,
                     .insecure = own.insecure});
    report.push_back(check_clock(peer, fmt::format("node {} clock", member["nodeId"].text())));
  }
}

}  // namespace queen::cli::doctor
