// The stored rules of subjects, and questions about what a subject may do.
#include <deque>

#include "api/page.h"
#include "api/route.h"

namespace queen::api {

namespace access_routes {
namespace {

using auth::GrantSource;

struct RulesQuery {
  std::string after;
  std::uint32_t limit = 100;
  static constexpr std::array kFields{field("after", "The `next` of the previous page."),
                                      field("limit", "Subjects in a page.").range(1, 1000)};
};
BOOST_DESCRIBE_STRUCT(RulesQuery, (), (after, limit))
struct RulesPage {
  request::DefaultAccess default_;
  std::vector<request::SubjectRules> subjects;
  std::optional<std::string> next{};
  static constexpr std::array kFields{field("default_", "QUEEN_ACCESS_DEFAULT.")};
};
BOOST_DESCRIBE_STRUCT(RulesPage, (), (default_, subjects, next))

Reply<RulesPage> list_rules(Request& request, Query<RulesQuery> in) {
  RulesPage out{request.settings().rules->fallback(),
                request::AccessRules::list(request.broker(), request.tenant, in.after, in.limit)};
  std::ignore = fit_page(request, out.subjects);  // `next` follows from the last one
  if (!out.subjects.empty() &&
      !request::AccessRules::list(request.broker(), request.tenant, out.subjects.back().subject, 1).empty())
    out.next = out.subjects.back().subject;
  return out;
}

Reply<request::SubjectRules> get_rules(Request& request) {
  if (auto error = request.check_path_names()) return *error;
  return request::AccessRules::get(request.broker(), request.tenant, request.param("subject"));
}

struct RulesChange {
  auth::GrantsJson grants;
  std::optional<std::uint64_t> version;
  static constexpr std::array kFields{
      field("grants", "At most 256.").required(),
      field("version", "If set, the version that the rules must still have.").range(0)};
};
BOOST_DESCRIBE_STRUCT(RulesChange, (), (grants, version))

Task<Reply<request::SubjectRules>> put_rules(Request& request, Body<RulesChange> in) {
  const auto grants = auth::Grants::parse(in.grants.text, "grants", request::AccessRules::kOfSubjectMax);
  if (!grants) co_return grants.error();
  if (!request.http.principal)
    co_return RequestError{
        ErrorCode::conflict,
        "this port has no authentication, so rules would not apply to it; set JWT_ENABLED, "
        "or call the proxy"};
  const bool grows = request::AccessRules::grows(request.broker(), request.tenant, request.param("subject"),
                                                 (*grants)->list());
  if (auto rejection = request.check_policy(
          {.stored_bytes = grows ? std::ssize(in.grants.text) : 0, .needs_storage = grows}))
    co_return *rejection;
  const auto replace = [&](request::SubjectRules& rules) -> RequestResult<void> {
    if (in.version && *in.version != rules.version)
      return RequestError{
          ErrorCode::conflict,
          fmt::format("the rules have version {}, not {}; read them again", rules.version, *in.version)};
    rules.grants = (*grants)->list();
    return {};
  };
  const auto submit = [&](machine::KvCommand put) { return request.submit(request.command(std::move(put))); };
  request::AccessRules::Change change{request.tenant, request.param("subject"), replace,
                                      request.http.principal.get(), submit};
  const auto stored =
      co_await request.settings().rules->change(request.broker(), std::move(change), request.context->log);
  if (!stored) co_return stored.error();
  co_return *stored;
}

struct AccessPair : auth::ResourceFields {
  Action op = Action::read;
  static constexpr std::array kFields{field("op").required()};

  // As in a request, a position that is left out means every name, and a push has no group.
  RequestResult<Resource> asked() const {
    auto named = resource();
    if (named && op == Action::produce) named->group = Names::some();
    return named;
  }
};
BOOST_DESCRIBE_STRUCT(AccessPair, (auth::ResourceFields), (op))

struct AccessQuestion : AccessPair {
  std::string subject;
  std::optional<std::string> sub;
  std::optional<auth::GrantsJson> grants;
  static constexpr std::array kFields{
      field("subject", "A token's `sub`, `key:<id>` or `user:<email>`.").required().range(1, 512),
      field("sub", "What replaces {sub}: for a key, the subject of a client token.").range(1, 255),
      field("grants", "Those that its credential carries. For a key, the stored ones by default.")};
};
BOOST_DESCRIBE_STRUCT(AccessQuestion, (AccessPair), (subject, sub, grants))
struct DecidingGrant {
  GrantSource source;
  std::optional<auth::Grant> grant;
};
BOOST_DESCRIBE_STRUCT(DecidingGrant, (), (source, grant))
struct AccessDecision {
  bool allowed;
  std::string reason{};
  std::vector<DecidingGrant> by{};
  static constexpr std::array kFields{
      field("by", "Each list that applies, with its grant that allows this.")};
};
BOOST_DESCRIBE_STRUCT(AccessDecision, (), (allowed, reason, by))

// The sender that a question is about.
struct SupposedSender final : auth::Principal {
  std::string_view rule_subject() const override { return name; }
  std::string name;
};

RequestResult<auth::Rights> rights_in_question(const Request& request, const AccessQuestion& in) {
  SupposedSender sender;
  const auto* asker = dynamic_cast<const auth::Principal*>(request.http.principal.get());
  sender.subject = sender.name = in.subject;
  if (const auto known = asker != nullptr ? asker->find_other(in.subject) : nullptr) {
    static_cast<auth::Principal&>(sender) = *known;
    sender.name = known->rule_subject();
  }
  if (in.sub) sender.subject = *in.sub;
  if (in.grants) {
    auto grants = auth::Grants::parse(in.grants->text);
    if (!grants) return std::move(grants).error();
    sender.rights.from(GrantSource::credential) = *std::move(grants);
  }
  request::AccessRules uncached(request.settings().rules->fallback());
  return uncached.rights_of(request.broker(), request.tenant, &sender, request.context->clock.mono_us());
}

Reply<AccessDecision> check(Request& request, Body<AccessQuestion> in) {
  if (auto error = request::AccessRules::check_subject(in.subject, request.http.principal.get()))
    return *error;
  const auto resource = in.asked();
  if (!resource) return resource.error();
  const auto rights = rights_in_question(request, in);
  if (!rights) return rights.error();
  auth::Rights::Matches matches{};
  AccessDecision out{rights->allows(in.op, *resource, matches)};
  for (std::size_t i = 0; i < matches.size(); ++i)
    if (rights->lists[i])
      out.by.push_back(
          {static_cast<GrantSource>(i), matches[i] != nullptr ? std::optional(*matches[i]) : std::nullopt});
  Decision decision(*rights);
  decision.require(in.op, *resource);
  out.reason = rights->restricted() ? "its grants allow this; its role must allow it too"
                                    : "it has no grants and has never had a rule, so its role alone decides";
  if (decision.refusal()) out.reason = decision.refusal()->error;
  if (request.policy() != nullptr && (in.subject.starts_with("key:") || in.subject.starts_with("user:")) &&
      !request.policy()->find_other(in.subject))
    out.reason = "the cluster has no such key or user; if it had, " + out.reason;
  return out;
}

struct GrantsBySource {
  Omitted<std::vector<auth::Grant>> credential, allow, rules;
};
BOOST_DESCRIBE_STRUCT(GrantsBySource, (), (credential, allow, rules))
struct OwnAccess {
  std::string subject;
  bool restricted;
  GrantsBySource grants;
  bool read_nodes, edit_rules;
  static constexpr std::array kFields{field("subject", "Under which the caller's rules are stored."),
                                      field("read_nodes", "By its grants alone.")};
};
BOOST_DESCRIBE_STRUCT(OwnAccess, (), (subject, restricted, grants, read_nodes, edit_rules))

Reply<OwnAccess> own_access(Request& request) {
  auth::Rights rights = request.rights();
  const auto listed = [&](GrantSource source) -> Omitted<std::vector<auth::Grant>> {
    if (!rights.from(source)) return std::nullopt;
    std::vector<auth::Grant> all = rights.from(source)->list();
    if (source == GrantSource::rules && rights.common_rules)
      std::ranges::copy(rights.common_rules->list(), std::back_inserter(all));
    return all;
  };
  const auto* sender = dynamic_cast<const auth::Principal*>(request.http.principal.get());
  return OwnAccess{sender != nullptr ? to_valid_utf8(sender->rule_subject()) : "",
                   rights.restricted(),
                   {listed(GrantSource::credential), listed(GrantSource::allow), listed(GrantSource::rules)},
                   rights.allows(Action::read, Resource::cluster()),
                   sender != nullptr && sender->admin && rights.allows(Action::alter, Resource::cluster())};
}

struct OwnQuestions {
  std::vector<AccessPair> checks;
  static constexpr std::array kFields{field("checks").required().range(0, 64)};
};
BOOST_DESCRIBE_STRUCT(OwnQuestions, (), (checks))
struct OwnDecisions {
  std::deque<bool> allowed;
};
BOOST_DESCRIBE_STRUCT(OwnDecisions, (), (allowed))

Reply<OwnDecisions> check_own(Request& request, Body<OwnQuestions> in) {
  const auth::Rights& rights = request.rights();
  OwnDecisions out;
  for (const AccessPair& pair : in.checks) {
    const auto resource = pair.asked();
    if (!resource) return resource.error();
    out.allowed.push_back(rights.allows(pair.op, *resource));
  }
  return out;
}

}  // namespace

std::vector<Route> routes() {
  using enum Method;
  using enum Cost;
  constexpr Permission kInspect{Access::admin, Scope::queue_admin, Operation::read};
  constexpr Permission kAnyScope{Access::read_only, Scope::state_read, Operation::read};
  return {
      route<list_rules>(get, "/api/v1/access/rules", kInspect, on_cluster(Action::describe), scan)
          .consistent()
          .describe("listRules", "List the subjects that have had rules", "Returns a page, in byte order."),
      route<get_rules>(get, "/api/v1/access/rules/:subject", kInspect, on_cluster(Action::describe), bounded)
          .consistent()
          .describe("getRules", "Get the rules of a subject", "The version is 0 if it has never had any."),
      route<put_rules>(put, "/api/v1/access/rules/:subject", kAdminister, on_cluster(Action::alter), scan)
          .consistent()
          .unknown_names(UnknownName::reject)
          .describe("putRules", "Replace the rules of a subject",
                    "From then on it may do only what is granted, so an empty list leaves it no access.")
          .example(R"({"grants":[{"queue":"orders","group":"billing","ops":["consume"]}]})", {})
          .responds(409,
                    "The version differs, the caller would lock itself out, or nobody is authenticated."),
      route<check>(post, "/api/v1/access/check", kInspect, on_cluster(Action::describe), bounded)
          .consistent()
          .describe("checkAccess", "Ask whether a subject may do something, and by which grant",
                    "A partition, group or key that is left out means every one. Roles are not considered.")
          .example(R"({"subject":"billing","op":"consume","queue":"orders","group":"billing"})", {}),
      route<own_access>(get, "/api/v1/access/self", kAnyScope, kInResults, bounded)
          .describe("getOwnAccess", "Get the caller's grants", "A request must be allowed by each list."),
      route<check_own>(post, "/api/v1/access/self", kAnyScope, kInResults, bounded)
          .describe("checkOwnAccess", "Ask what the caller's grants allow",
                    "Returns a result for each check.")
          .example(R"({"checks":[{"op":"manage","queue":"orders"}]})", R"({"allowed":[true]})"),
  };
}

}  // namespace access_routes
}  // namespace queen::api
