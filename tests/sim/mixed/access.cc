// Administrators that change the rules of one subject at the same time, through any node. None may undo the
// change of another, and a subject whose rules are all removed has no access.
#include "request/access_rules.h"
#include "sim/mixed/actors.h"

namespace queen::sim {
namespace {

constexpr const char* kRuleSubject = "worker";
using RightsResult = RequestResult<auth::Rights>;

// Returns the subject's rights on this node afterwards.
Task<RightsResult> set_rule(broker::Broker& node, Client& client, auth::Grant grant, bool present) {
  if (const auto current = co_await node.queries().barrier(); !current) co_return current.error();
  const auto edit = [&](request::SubjectRules& rules) -> RequestResult<void> {
    std::erase(rules.grants, grant);
    if (present) rules.grants.push_back(grant);
    return {};
  };
  const auto submit = [&](machine::KvCommand put) -> Task<RequestResult<machine::Outcome>> {
    machine::Command command{std::string(kDefaultTenant), client.uuid(), std::move(put)};
    auto outcome = co_await node.writes().submit(std::move(command));
    if (outcome && !outcome->ok()) co_return RequestError{outcome->code, outcome->error};
    co_return outcome;
  };
  request::AccessRules rules;
  TraceLog log(client.trace());
  request::AccessRules::Change change{std::string(kDefaultTenant), kRuleSubject, edit, nullptr, submit};
  const auto changed = co_await rules.change(node, std::move(change), Logger(log, "audit"));
  if (!changed) co_return changed.error();
  auth::Principal worker;
  worker.subject = kRuleSubject;
  co_return rules.rights_of(node, kDefaultTenant, &worker, 0);
}

}  // namespace

Task<void> edit_rules(Stage& stage) {
  constexpr int kSteps = 12;
  Client& client = stage.new_client();
  std::map<std::string, bool> known;  // by queue; one whose change got no response is not used again
  for (int step = 0; step < kSteps; ++step) {
    co_await client.sleep(client.rng().chance(50) ? 0 : 300 * kMsUs);
    const auto granted = std::ranges::find_if(known, [](const auto& one) { return one.second; });
    const bool present = granted == known.end() || client.rng().chance(50);
    const std::string queue = present ? fmt::format("{}-{}", client.endpoint(), step) : granted->first;
    const auth::Grant grant{{.queue = queue}, {auth::Action::produce}};
    const Client::Start<RightsResult> request = [&client, grant, present](SimNode& node, auto done) {
      start(set_rule(node.broker(), client, grant, present), std::move(done));
    };
    known.erase(queue);
    const auto reply = co_await client.call(request, kSecondUs);
    if (!reply || !reply->value) continue;
    known[queue] = present;
    stage.harness.mixed_counts.add(MixedEvent::rule_changed);
    for (const auto& [name, expected] : known)
      if (reply->value->allows(auth::Action::produce, auth::Resource::messages(name)) != expected)
        client.trace().violate("an acknowledged change of a rule stays", "the grant on {} is {}", name,
                               expected ? "lost" : "back");
  }
}

}  // namespace queen::sim
