// The checks of the cluster's members.
#include <fmt/ranges.h>

#include <set>

#include "cli/commands/doctor/report.h"
#include "cli/framework/json_view.h"

namespace queen::cli::doctor {
namespace {

constexpr std::int64_t kLagEntriesMax = 1000;  // as for /health
constexpr double kDiskMarginPct = 10;

Finding check_voters(const std::vector<JsonView>& members) {
  std::size_t voters = 0, reachable = 0;
  for (const JsonView member : members) {
    if (member["role"].text() != "voter") continue;
    ++voters;
    reachable += member["reachable"].is_true() ? 1 : 0;
  }
  const std::string detail = fmt::format("{} of {} voters respond", reachable, voters);
  if (2 * reachable <= voters)
    return {Level::failure, "quorum", detail, "Start the other voters; nothing can be written until then."};
  if (voters % 2 == 0)
    return {Level::warning, "quorum",
            detail + ", and an even number tolerates no more failures than one fewer",
            "Add or remove a voter with queenctl cluster."};
  return {Level::ok, "quorum", detail};
}

Finding check_member_state(JsonView member, const std::string& name, std::int64_t committed) {
  if (!member["reachable"].is_true())
    return {Level::failure, name, "unreachable: " + member["error"].text(),
            fmt::format(
                "Start it and check the network to {}. If it is gone for good: queenctl cluster remove {}",
                member["raftAddr"].text(), member["nodeId"].text())};
  if (!member["error"].is_null())
    return {Level::failure, name, member["error"].text(), "Read that node's log."};
  if (const std::int64_t lag = committed - member["appliedIndex"].integer(); lag > kLagEntriesMax)
    return {Level::warning, name, fmt::format("{} entries behind", lag),
            "If this grows, check its disk and network."};
  return {Level::ok, name, member["state"].text() + " at " + member["httpAddr"].text()};
}

Finding check_member_disk(JsonView disk, const std::string& name) {
  if (disk["usedPct"].is_null()) return {Level::skipped, name, "the node does not report it"};
  const std::string detail =
      fmt::format("{:.0f}% used, {} free; writes stop at {:.0f}%", disk["usedPct"].number(),
                  human_bytes(disk["freeBytes"].number()), disk["highPct"].number());
  const bool near = disk["usedPct"].number() + kDiskMarginPct >= disk["highPct"].number();
  if (!disk["full"].is_true() && !near) return {Level::ok, name, detail};
  return {disk["full"].is_true() ? Level::failure : Level::warning, name, detail,
          std::string(remedy_for_warning("disk"))};
}

// The token is not sent, because /health needs none.
void check_peer(const Endpoint& own, JsonView member, const std::string& name, Report& report) {
  for (const JsonView warning : member["warnings"].elements())
    if (const std::string code = warning["code"].text(); code != "disk")
      report.push_back(
          {Level::warning, name + " " + code, warning["text"].text(), std::string(remedy_for_warning(code))});
  const std::string scheme = own.url.substr(0, own.url.find("//") + 2);
  HttpClient peer(
      {.url = scheme + member["httpAddr"].text(), .ca_file = own.ca_file, .insecure = own.insecure});
  report.push_back(check_clock(peer, name + " clock"));
}

}  // namespace

void check_members(HttpClient& client, Report& report) {
  const auto body = read_or_report(client, "/api/v1/raft/members", "cluster", report);
  if (!body) return;
  const auto members = JsonView(*body)["members"].elements();
  std::int64_t committed = 0;  // as the node that was asked knows it
  for (const JsonView member : members)
    if (member["local"].is_true()) committed = member["committedIndex"].integer();
  if (members.size() > 1) report.push_back(check_voters(members));
  std::set<std::string> versions;
  for (const JsonView member : members) {
    const std::string name = "node " + member["nodeId"].text();
    if (members.size() > 1) report.push_back(check_member_state(member, name, committed));
    if (!member["reachable"].is_true()) continue;
    versions.insert(member["version"].text());
    report.push_back(check_member_disk(member["disk"], name + " disk"));
    if (!member["local"].is_true()) check_peer(client.endpoint(), member, name, report);
  }
  if (versions.size() > 1)
    report.push_back({Level::warning, "versions", fmt::format("the nodes run {}", fmt::join(versions, ", ")),
                      "Finish the upgrade, one node at a time."});
}

}  // namespace queen::cli::doctor
