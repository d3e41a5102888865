#include "cli/framework/running_members.h"

#include <fmt/format.h>

#include <future>
#include <optional>

#include "cli/framework/http_client.h"
#include "cli/framework/json_view.h"

namespace queen::cli {
namespace {

constexpr std::int64_t kMemberResponseMs = 3'000;

// The certificate need not be verified: nothing secret is sent, and a false response can only cause a
// refusal.
Expected<Response> get_health(std::string_view scheme, const std::string& http_address) {
  HttpClient client(Endpoint{.url = fmt::format("{}://{}", scheme, http_address), .insecure = true});
  return client.send({.path = "/health", .retry = Retry::never, .timeout_ms = kMemberResponseMs});
}

// The membership does not say whether a node serves TLS. /health describes the node with any status.
std::optional<RunningMember> ask_member(std::int64_t node, const std::string& http_address) {
  auto health = get_health("https", http_address);
  if (!health) health = get_health("http", http_address);
  if (!health) return std::nullopt;
  const JsonView raft = JsonView(health->body)["raft"];
  if (raft["nodeId"].integer() != node) return std::nullopt;

  RunningMember member{http_address, {}};
  if (raft["leader"].is_true()) member.groups_with_leader.insert(0);
  for (const JsonView group : raft["groups"].elements())
    if (group["leader"].is_true()) member.groups_with_leader.insert(group["group"].integer());
  return member;
}

}  // namespace

std::map<std::int64_t, RunningMember> find_running_members(
    const std::map<std::int64_t, std::string>& http_addresses) {
  std::map<std::int64_t, std::future<std::optional<RunningMember>>> responses;
  for (const auto& [node, address] : http_addresses)
    if (!address.empty()) responses.emplace(node, std::async(std::launch::async, ask_member, node, address));

  std::map<std::int64_t, RunningMember> running;
  for (auto& [node, response] : responses)
    if (auto member = response.get()) running.emplace(node, *std::move(member));
  return running;
}

std::string refusal_of_recovery(std::int64_t group, std::int64_t node, const RunningMember& member) {
  return fmt::format(
      "node {} still runs at {}{}, so group {} was not recovered; repair the network between the nodes, or "
      "stop "
      "that node; --force gives up what it has acknowledged",
      node, member.http_address, member.groups_with_leader.contains(group) ? " and has a leader" : "", group);
}

}  // namespace queen::cli
