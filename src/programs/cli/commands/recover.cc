// `queenctl cluster recover` and `discard`. A node makes the plan; these commands print it and confirm it.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <set>

#include "auth/cluster_proof.h"
#include "base/clock.h"
#include "base/text.h"
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"
#include "cli/framework/interrupt.h"
#include "cli/framework/json_view.h"
#include "cli/framework/running_members.h"
#include "config/reader.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

constexpr const char* kRecoverRoute = "/api/v1/system/raft/recover";
constexpr const char* kDiscardRoute = "/api/v1/system/raft/discard";
constexpr std::size_t kShownHistoryDigits = 8;
constexpr std::int64_t kLeaderWaitUs = 5 * kMinuteUs;

// Sends the requests of both commands, with a proof of the cluster's token.
class RecoveryClient {
 public:
  static Expected<RecoveryClient> make(Invocation& in) {
    config::Reader environment({.environment = config::process_environment()});
    std::string token = trim(environment.secret("QUEEN_RAFT_TOKEN", ""));
    if (!environment.status()) return environment.status().error();
    return RecoveryClient(in, std::move(token));
  }

  // Carries the plan out if `digest` is its own.
  Expected<std::string> plan(const std::vector<std::string>& keeps, std::string_view digest = {}) const {
    std::vector<std::string> quoted;
    quoted.reserve(keeps.size());
    for (const std::string& keep : keeps) quoted.push_back(json_string(keep));
    std::string body;
    add_field(body, "keep", json_array(quoted));
    add_field(body, "confirm", json_string(digest));
    return post(kRecoverRoute, std::move(body), digest.empty() ? Retry::brief : Retry::never);
  }

  Expected<std::string> discard(std::string_view name) const {
    std::string body;
    add_field(body, "name", json_string(name));
    return post(kDiscardRoute, std::move(body), Retry::never);
  }

 private:
  RecoveryClient(Invocation& in, std::string token) : in_(&in), token_(std::move(token)) {}

  Expected<std::string> post(const char* path, std::string body, Retry retry) const {
    Request request{.method = "POST", .path = path, .body = std::move(body), .retry = retry};
    if (!token_.empty())
      request.headers.push_back(
          fmt::format("{}: {}", auth::kClusterProofHeader, auth::cluster_proof(token_, path, request.body)));
    return in_->call(request);
  }

  Invocation* in_;
  std::string token_;
};

// Returns `node 3` or `nodes 1, 2`.
std::string nodes_in_words(JsonView ids) {
  std::vector<std::string> texts;
  for (const JsonView id : ids.elements()) texts.push_back(id.text());
  if (texts.empty()) return "none";
  return fmt::format("{} {}", texts.size() == 1 ? "node" : "nodes", fmt::join(texts, ", "));
}

std::string short_history(JsonView holder) {
  return holder["history"].text().substr(0, kShownHistoryDigits);
}

std::string data_time(JsonView copy) {
  const std::int64_t us = copy["dataThroughUs"].integer();
  return us == 0 ? "an unknown time"
                 : iso_micros(us).substr(0, std::string_view("2031-04-05T06:07:08").size()) + "Z";
}

std::string copy_in_words(JsonView copy) {
  return fmt::format("node {}, entry {}, data through {}{}", copy["node"].text(), copy["entry"].text(),
                     data_time(copy), copy["damaged"].is_true() ? ", WITH DAMAGED FILES" : "");
}

std::string loss_in_words(JsonView loss) {
  if (loss["to"].integer() == 0) return fmt::format("all later entries of {}", short_history(loss));
  return fmt::format("entries {} to {} of {}", loss["from"].text(), loss["to"].text(), short_history(loss));
}

std::string losses_in_words(JsonView losses) {
  std::vector<std::string> texts;
  for (const JsonView loss : losses.elements()) texts.push_back(loss_in_words(loss));
  return fmt::to_string(fmt::join(texts, ", and "));
}

// Returns the columns that follow the group's number.
std::pair<std::string_view, std::string> finding_in_words(JsonView group) {
  const std::string finding = group["finding"].text();
  const bool has_choices = !group["choices"].elements().empty();
  if (group["recovers"].is_true())
    return {finding == "chosen" ? "chosen" : "no majority", "keep " + copy_in_words(group)};
  if (finding == "has_leader")
    return {"has a leader", has_choices ? "unchanged; to go back to a copy that is set aside:" : "unchanged"};
  if (finding == "has_majority")
    return {"has a majority", "unchanged; if it elects no leader, check the network between its voters"};
  if (finding == "in_progress")
    return {"starting", "unchanged; a node is opening its copy; ask again, or stop that node"};
  if (finding == "two_histories") return {"two histories", "unchanged; choose one:"};
  if (finding == "no_copy")
    return {"no copy",
            has_choices
                ? "unchanged; see queenctl restore --group, or choose a copy that is set aside:"
                : "unchanged; restore it from a backup with queenctl restore --group, or use restore-empty"};
  return {"unknown", "unchanged; the node reports " + finding};
}

// The nodes that were not reached may always have more, so no plan says that nothing is lost.
void print_loss(Output& out, JsonView group) {
  const std::string number = group["group"].text();
  if (!group["losses"].elements().empty())
    out.line(fmt::format("LOST in group {}: {}, and all that is acknowledged there until it hears of this.",
                         number, losses_in_words(group["losses"])));

  // A leader of a later term may have replaced the last entries of the kept copy.
  const std::string after =
      fmt::format("after entry {} or after term {}", group["entry"].text(), group["term"].text());
  if (!group["lostNodes"].elements().empty()) {
    out.line(
        fmt::format("LOST in group {}: all that {} acknowledged {}, or will acknowledge. If they still run, "
                    "stop them first.",
                    number, nodes_in_words(group["lostNodes"]), after));
  } else if (group["losses"].elements().empty()) {
    out.line(fmt::format("LOST in group {}: all that was acknowledged {}.", number, after));
  }

  if (!group["promoted"].elements().empty())
    out.line(fmt::format("Group {} ends the standby role of {}.", number, nodes_in_words(group["promoted"])));
}

void print_plan(Output& out, JsonView plan) {
  out.line(fmt::format("Reached: {}. Not reached: {}.", nodes_in_words(plan["reached"]),
                       nodes_in_words(plan["notReached"])));

  for (const JsonView group : plan["groups"].elements()) {
    const auto [finding, action] = finding_in_words(group);
    out.line(fmt::format("group {:<2} {:<14} {}", group["group"].text(), finding, action));
    for (const JsonView choice : group["choices"].elements()) {
      const std::string losses = losses_in_words(choice["losses"]);
      out.line(fmt::format("  --keep {}={}  {}{}{}", group["group"].text(), short_history(choice),
                           copy_in_words(choice), losses.empty() ? "" : "; gives up ", losses));
    }
  }

  for (const JsonView group : plan["groups"].elements())
    if (group["recovers"].is_true()) print_loss(out, group);
}

// Returns the numbers of the groups for which `holds` is true.
std::vector<std::int64_t> groups_where(JsonView plan, const std::function<bool(JsonView)>& holds) {
  std::vector<std::int64_t> numbers;
  for (const JsonView group : plan["groups"].elements())
    if (holds(group)) numbers.push_back(group["group"].integer());
  return numbers;
}

std::vector<std::int64_t> recovered_groups(JsonView plan) {
  return groups_where(plan, [](JsonView group) { return group["recovers"].is_true(); });
}

// Fails if the plan leaves a group without a majority.
Outcome remaining_work(JsonView plan) {
  const auto left = groups_where(plan, [](JsonView group) {
    const std::string finding = group["finding"].text();
    return !group["recovers"].is_true() && finding != "has_leader" && finding != "has_majority";
  });
  if (left.empty()) return Exit::ok;
  return {Exit::user, fmt::format("group {} still has no leader; the plan says why", fmt::join(left, ", "))};
}

// Fails if a voter that the plan takes for lost responds on its HTTP port, or any other member there knows a
// leader.
Outcome check_lost_nodes_are_down(JsonView plan) {
  std::map<std::int64_t, std::string> addresses;
  for (const JsonView group : plan["groups"].elements())
    for (const JsonView member : group["notReached"].elements())
      addresses.emplace(member["node"].integer(), member["httpAddress"].text());

  for (const auto& [node, member] : find_running_members(addresses)) {
    for (const JsonView group : plan["groups"].elements()) {
      const std::int64_t number = group["group"].integer();
      const bool is_lost = std::ranges::count(group["lostNodes"].elements(), node, &JsonView::integer) > 0;
      if (group["recovers"].is_true() && (is_lost || member.groups_with_leader.contains(number)))
        return {Exit::user, refusal_of_recovery(number, node, member)};
    }
  }
  return Exit::ok;
}

Outcome confirm_loss(const Invocation& in, JsonView plan) {
  std::set<std::int64_t> lost;
  for (const JsonView group : plan["groups"].elements())
    for (const JsonView id : group["lostNodes"].elements()) lost.insert(id.integer());
  if (lost.empty()) return in.confirm_by_typing("Type yes to continue", "yes");
  return in.confirm_by_typing("Type the lost nodes to continue, with commas",
                              fmt::to_string(fmt::join(lost, ",")));
}

// Returns true if each group that `applied` has recovered is now led in the history that it has begun.
bool serves_new_histories(JsonView applied, JsonView now) {
  return std::ranges::equal(
      applied["groups"].elements(), now["groups"].elements(), [](JsonView plan, JsonView group) {
        return !plan["recovers"].is_true() || plan["serving"].text() == group["serving"].text();
      });
}

// Nodes restart meanwhile, so errors are expected.
Outcome wait_for_leaders(const RecoveryClient& client, JsonView applied) {
  SystemClock clock;
  const std::int64_t deadline_us = clock.mono_us() + kLeaderWaitUs;
  while (clock.mono_us() < deadline_us) {
    if (!sleep_ms(500)) return Exit::interrupted;
    if (const auto now = client.plan({}); now && serves_new_histories(applied, JsonView(*now)))
      return Exit::ok;
  }
  return {Exit::server,
          "the plan is saved, but a group has no leader yet; read the log of the node whose copy is kept, "
          "and run "
          "this command again"};
}

void print_next_steps(Output& out, JsonView applied) {
  out.line(fmt::format("Recovered group {}.", fmt::join(recovered_groups(applied), ", ")));
  if (applied["notReached"].elements().empty()) return;
  out.line("Start the replacement of a lost node with --join, or remove it with: queenctl cluster remove ID");
}

Outcome run_recover(Invocation& in) {
  const auto client = RecoveryClient::make(in);
  if (!client) return client.error();
  const std::vector<std::string> keeps = in.list("keep");
  auto plan = client->plan(keeps);

  while (plan && !JsonView(*plan)["applied"].is_true()) {
    const JsonView proposed(*plan);
    const bool acts = !recovered_groups(proposed).empty() && !in.flag("dry-run");
    if (!in.wants_json()) print_plan(in.out(), proposed);
    if (acts && !proposed["placed"].is_true() && proposed["groups"].elements().size() > 1)
      in.out().note("Without placement the nodes restart for this, which interrupts the other groups too.");
    if (in.wants_json() && !(acts && in.flag("yes"))) in.out().document(*plan);
    in.out().flush();
    if (!acts) return remaining_work(proposed);

    if (!in.flag("force"))
      if (Outcome down = check_lost_nodes_are_down(proposed); !down.ok()) return down;
    if (Outcome confirmed = confirm_loss(in, proposed); !confirmed.ok()) return confirmed;
    const std::string digest = proposed["digest"].text();
    plan = client->plan(keeps, digest);
    if (plan && !JsonView(*plan)["applied"].is_true())
      in.out().note("The cluster has changed since that plan, so nothing was done. The plan is now:");
  }
  if (!plan) return plan.error();

  const JsonView applied(*plan);
  if (in.wants_json()) in.out().document(*plan);
  if (Outcome led = wait_for_leaders(*client, applied); !led.ok()) return led;
  if (!in.wants_json()) print_next_steps(in.out(), applied);
  return remaining_work(applied);
}

std::string discard_loss(JsonView copy) {
  if (copy["contained"].is_true()) return "nothing: the group has all its entries";
  if (copy["to"].integer() == 0) return "whatever it holds, which is not known";
  return fmt::format("{}, with data through {}", loss_in_words(copy), data_time(copy));
}

Outcome list_aside_copies(Invocation& in, JsonView plan) {
  std::vector<std::string> rows;
  for (const JsonView copy : plan["setAside"].elements())
    add_field(rows.emplace_back(copy.json()), "loses", json_string(discard_loss(copy)));
  in.out().document(
      json_array(rows),
      {"", {{"NODE", "node"}, {"GROUP", "group"}, {"NAME", "name"}, {"DELETING IT LOSES", "loses"}}});
  if (!plan["notReached"].elements().empty())
    in.out().note(fmt::format("Not reached: {}.", nodes_in_words(plan["notReached"])));
  return Exit::ok;
}

Outcome run_discard(Invocation& in) {
  const auto client = RecoveryClient::make(in);
  if (!client) return client.error();
  const auto plan = client->plan({});
  if (!plan) return plan.error();
  const auto name = in.text("NAME");
  if (!name) return list_aside_copies(in, JsonView(*plan));

  const std::vector<JsonView> copies = JsonView(*plan)["setAside"].elements();
  const auto copy = std::ranges::find(copies, *name, [](JsonView one) { return one["name"].text(); });
  if (copy == copies.end())
    return {Exit::user, fmt::format("no reached node has set aside a copy named {}", *name)};

  in.out().note(
      fmt::format("Deleting {} on node {} loses {}.", *name, (*copy)["node"].text(), discard_loss(*copy)));
  if (Outcome confirmed = in.confirm(fmt::format("Delete {}", *name)); !confirmed.ok()) return confirmed;
  const auto deleted = client->discard(*name);
  if (!deleted) return deleted.error();
  in.out().result(*deleted, fmt::format("Deleted {}", *name));
  return Exit::ok;
}

}  // namespace

Command recover_command() {
  return {.name = "recover",
          .summary = "Recover the Raft groups that have lost their majority",
          .options = {{"--keep", Type::list, "GROUP=HISTORY: continue this history, and give up the others"},
                      {"--dry-run", Type::flag, "Only print the plan"},
                      kForceRecovery,
                      kYesOption},
          .examples = {"queenctl cluster recover", "queenctl cluster recover --keep 3=7c1e"},
          .run = run_recover,
          .details =
              "Prints a plan with what would be lost, and asks. It needs the nodes' QUEEN_RAFT_TOKEN or "
              "QUEEN_RAFT_TOKEN_FILE in the environment, and is safe to run again. The status is 1 if the "
              "plan leaves a group without a majority."};
}

Command discard_command() {
  return {.name = "discard",
          .summary = "List the copies that are set aside, or delete one",
          .options = {{"[NAME]", Type::text, "The copy to delete"}, kYesOption},
          .examples = {"queenctl cluster discard", "queenctl cluster discard g0-7c1e5d0a9b3f2e41-5be0c3d2"},
          .run = run_discard,
          .details = "Shows what the deletion would lose. It needs the cluster's token, like recover."};
}

}  // namespace queen::cli
