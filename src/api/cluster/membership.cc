// The routes under /api/v1/system/raft/membership.
#include <algorithm>
#include <charconv>

#include "api/cluster/cluster.h"
#include "api/common/names.h"
#include "api/common/query.h"
#include "api/common/raft_groups.h"
#include "broker/cluster_service.h"
#include "config/address.h"
#include "json/reader.h"

namespace queen::api {
namespace {

using replica::MemberChange;
// The error is the text of a 400 response.
using ParsedChange = tl::expected<MemberChange, std::string>;

constexpr std::int64_t kChangeTimeoutMs = 30'000, kChangeTimeoutMsMax = 120'000;

int membership_status(std::string_view code) {
  if (code == "bad_request") return 400;
  if (code == "forbidden") return 403;
  if (code == "timeout") return 504;
  return error_row(code).status == 503 ? 503 : 409;
}

http::Response membership_error(std::string_view code, std::string_view error) {
  http::Response response;
  response.status = membership_status(code);
  JsonWriter out(response.body);
  out.open('{').name("ok").boolean(false).name("code").text(code).name("error").text(error).close('}');
  if (response.status == 503) response.headers.emplace_back("Retry-After", "1");
  return response;
}

http::Response tenant_forbidden() {
  return membership_error("forbidden", "only the default tenant may use the membership routes");
}

void write_membership(JsonWriter& out, const replica::ClusterStatus& status) {
  out.name("membership").open('{').name("nodeId").number(status.self.value);
  out.name("source").text(status.role == replica::Role::leader ? "leader" : "follower");
  out.name("viewAgeMs");
  out.number_or_null(status.progress.empty() ? std::nullopt : std::optional(status.view_age_us / 1000));
  write_node_id(out.name("leader"), status.leader);
  write_voters(out.name("term").number(status.term).name("voters"), status.membership);
  out.name("learners").open('[');
  for (const replica::Member& member : status.membership.members)
    if (!member.voter) out.number(member.id.value);
  out.close(']').name("joint").null().name("members").open('[');
  for (const replica::Member& member : status.membership.members) {
    const MemberView view = member_view(status, member.id);
    out.open('{').name("nodeId").number(member.id.value).name("voter").boolean(member.voter);
    out.name("raft").text(member.raft_address).name("http").text(member.http_address);
    out.name("matched").number_or_null(view.matched).name("lag").number_or_null(view.lag);
    out.name("lastAckMs").number_or_null(view.last_ack_ms).name("live").boolean(view.live);
    if (view.other_directory) out.name("state").text("other_directory");
    out.close('}');
  }
  out.close(']').close('}');
}

std::optional<NodeId> node_id_of(const JsonValue* value) {
  const auto number = value != nullptr ? integral_of(*value) : std::nullopt;
  if (!number || *number < 1) return std::nullopt;
  return NodeId{static_cast<std::uint64_t>(*number)};
}

// Returns the distinct ids in ascending order, or nothing if `value` is not a list of node ids.
std::vector<NodeId> node_ids_of(const JsonValue* value) {
  const auto elements = value != nullptr ? elements_of(*value) : std::nullopt;
  if (!elements || elements->size() > replica::kMembersMax) return {};
  std::vector<NodeId> ids;
  for (const JsonValue& element : *elements) {
    const auto id = node_id_of(&element);
    if (!id) return {};
    ids.push_back(*id);
  }
  std::ranges::sort(ids);
  ids.erase(std::unique(ids.begin(), ids.end()), ids.end());
  return ids;
}

std::optional<std::string> address_of(const JsonValue* value) {
  auto text = value != nullptr ? string_of(*value) : std::nullopt;
  if (!text || !config::parse_address(*text)) return std::nullopt;
  return text;
}

ParsedChange parse_learner(const JsonFields& fields) {
  const auto id = node_id_of(fields.find_set(fields.find_set("id") != nullptr ? "id" : "nodeId"));
  if (!id) return tl::unexpected(fmt::format("id must be an integer from 1 to {}", replica::kNodeIdMax));
  auto raft = address_of(fields.find("raft")), http = address_of(fields.find("http"));
  if (!raft || !http) return tl::unexpected(fmt::format("{} must be host:port", raft ? "http" : "raft"));
  return MemberChange{MemberChange::Kind::add_learner, {*id}, *std::move(raft), *std::move(http), false};
}

ParsedChange parse_voter_change(MemberChange::Kind kind, const JsonFields& fields) {
  const std::string_view list = kind == MemberChange::Kind::promote ? "ids" : "voters";
  MemberChange out{kind, node_ids_of(fields.find(list)), "", "", false};
  if (kind == MemberChange::Kind::promote && fields.find_set(list) == nullptr)
    if (const auto id = node_id_of(fields.find("id"))) out.ids = {*id};
  if (out.ids.empty())
    return tl::unexpected(fmt::format("{} must be a list of 1 to {} integers from 1 to {}", list,
                                      replica::kMembersMax, replica::kNodeIdMax));
  const JsonValue* force = fields.find_set("force");
  if (force != nullptr && force->kind != JsonKind::boolean)
    return tl::unexpected(std::string("force must be true or false"));
  out.force = force != nullptr && force->is_true();
  return out;
}

ParsedChange parse_removal(std::string_view text) {
  NodeId id;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), id.value);
  if (error != std::errc{} || end != text.data() + text.size() || id.value == 0 ||
      id.value > replica::kNodeIdMax)
    return tl::unexpected(fmt::format("the node id must be an integer from 1 to {}", replica::kNodeIdMax));
  return MemberChange{MemberChange::Kind::remove, {id}, "", "", false};
}

ParsedChange parse_change(MemberChange::Kind kind, const http::Request& request) {
  if (kind == MemberChange::Kind::remove) return parse_removal(request.params.at(0));
  const auto value = body_value(request.body);
  const auto fields = value ? JsonFields::of(*value) : std::nullopt;
  if (!fields) return tl::unexpected(std::string("the body must be a JSON object"));
  return kind == MemberChange::Kind::add_learner ? parse_learner(*fields) : parse_voter_change(kind, *fields);
}

// The address in a request is that of group 0.
ParsedChange for_group(MemberChange change, const Context& context) {
  if (change.kind != MemberChange::Kind::add_learner) return change;
  if (!config::add_to_port(change.raft_address, group_count(context) - 1))
    return tl::unexpected(fmt::format("raft must leave room for {} consecutive ports", group_count(context)));
  change.raft_address = config::add_to_port(change.raft_address, context.group.number).value_or("");
  return change;
}

http::Response change_response(Context& context, const replica::MemberChangeResult& result) {
  if (!result.code.empty() && group_count(context) > 1)
    return membership_error(result.code, fmt::format("group {}: {}", context.group.number, result.error));
  if (!result.code.empty()) return membership_error(result.code, result.error);
  std::string text;
  JsonWriter out(text);
  write_membership(out.open('{').name("ok").boolean(true), cluster_status(context));
  out.close('}');
  return json_response(200, std::move(text));
}

void change_members(const SharedContext& context, Inbound inbound, MemberChange::Kind kind) {
  if (inbound.tenant != kDefaultTenant) return inbound.reply->send(tenant_forbidden());
  auto change = parse_change(kind, inbound.request);
  if (change) change = for_group(*std::move(change), *context);
  if (!change) return inbound.reply->send(membership_error("bad_request", change.error()));
  Query query([&request = inbound.request](std::string_view name) { return request.query_value(name); });
  if (query.boolean("force").value_or(false)) change->force = true;
  const std::int64_t timeout_ms = query.integer("timeoutMs").value_or(kChangeTimeoutMs);
  if (timeout_ms < 1 || timeout_ms > kChangeTimeoutMsMax) query.fail("timeoutMs", "from 1 to 120000");
  if (!query.error().empty()) return inbound.reply->send(membership_error("bad_request", query.error()));
  broker::ClusterService* cluster = context->broker.cluster();
  if (cluster == nullptr) {
    return inbound.reply->send(
        membership_error("not_a_cluster", "this node has no peers, because QUEEN_RAFT_REPLICATOR is local"));
  }
  cluster->replication().change_members(
      *std::move(change), context->deadlines.now_us() + timeout_ms * 1000,
      [context, reply = std::move(inbound.reply)](const replica::MemberChangeResult& result) {
        reply->send(change_response(*context, result));
      });
}

}  // namespace

void handle_membership(const SharedContext& context, Inbound inbound) {
  if (inbound.tenant != kDefaultTenant) return inbound.reply->send(tenant_forbidden());
  std::string text;
  JsonWriter out(text);
  write_membership(out.open('{').name("engine").text("raft"), cluster_status(*context));
  out.close('}');
  inbound.reply->send(json_response(200, std::move(text)));
}

void handle_add_learner(const SharedContext& context, Inbound inbound) {
  change_members(context, std::move(inbound), MemberChange::Kind::add_learner);
}

void handle_promote(const SharedContext& context, Inbound inbound) {
  change_members(context, std::move(inbound), MemberChange::Kind::promote);
}

void handle_set_voters(const SharedContext& context, Inbound inbound) {
  change_members(context, std::move(inbound), MemberChange::Kind::set_voters);
}

void handle_remove_member(const SharedContext& context, Inbound inbound) {
  change_members(context, std::move(inbound), MemberChange::Kind::remove);
}

}  // namespace queen::api
