#include "proxy/control/sinks.h"

#include <fmt/format.h>

#include "base/text.h"
#include "base/time_units.h"
#include "broker/broker.h"
#include "broker/encryption_keys.h"
#include "broker/proxy_tenant.h"
#include "crypto/envelope.h"
#include "crypto/payload_cipher.h"
#include "proxy/control/handlers.h"
#include "proxy/directory/names.h"
#include "sink/config/tenant_document.h"

namespace queen::proxy {
namespace {

constexpr std::int64_t kSinkQueuesMax = 1000;
constexpr std::string_view kSinkRoute = "/api/cp/clusters/:slug/s3";
constexpr std::size_t kSecretKeyBytesMax = 4096;
constexpr std::size_t kSinkConfigBytesMax = 32 << 10;
constexpr std::int64_t kKeyActivationUs = 10 * kSecondUs;

using control::OrResponse;

struct SinkRequest {
  std::string config;  // one JSON object
  std::optional<std::string> secret_key;
  bool enabled = true;
};

struct SinkRowRead {
  std::optional<sink::StoredSink> sink;  // also empty if the row does not parse
  std::optional<std::uint64_t> version;
};

machine::KvOp sink_row_op(machine::KvKind kind, std::string_view cluster_id) {
  machine::KvOp op;
  op.kind = kind;
  op.ns = sink::kSinkRowNamespace;
  op.key = fmt::format("{}{}", sink::kSinkRowPrefix, cluster_id);
  return op;
}

// Fails unless the row still has the version that was read.
machine::KvOp put_sink_row(const sink::StoredSink& row, std::optional<std::uint64_t> version) {
  auto op = sink_row_op(version ? machine::KvKind::put : machine::KvKind::put_if_absent, row.cluster_id);
  op.value = sink::encode_sink_row(row);
  op.expect = version;
  op.required = true;
  return op;
}

boost::json::value take_field(boost::json::object& fields, std::string_view name) {
  boost::json::value value = std::move(fields[name]);
  fields.stable_erase(name);
  return value;
}

Result<SinkRequest> parse_sink_request(std::string_view body) {
  boost::system::error_code ignored;  // the result is then null
  boost::json::value root = boost::json::parse(body, ignored);
  if (!root.is_object()) return Error{Errc::invalid, "the body must be a JSON object"};
  boost::json::object& fields = root.get_object();
  SinkRequest out;
  if (const auto secret = take_field(fields, "secretKey"); !secret.is_null()) {
    out.secret_key = secret.is_string() ? trim(secret.get_string()) : "";
    if (out.secret_key->empty() || out.secret_key->size() > kSecretKeyBytesMax)
      return Error{Errc::invalid,
                   fmt::format("secretKey must be a string of 1 to {} bytes", kSecretKeyBytesMax)};
  }
  if (const auto enabled = take_field(fields, "enabled"); !enabled.is_null()) {
    if (!enabled.is_bool()) return Error{Errc::invalid, "enabled must be true or false"};
    out.enabled = enabled.get_bool();
  }
  out.config = boost::json::serialize(fields);
  if (out.config.size() > kSinkConfigBytesMax)
    return Error{Errc::invalid, fmt::format("the settings have {} bytes and the limit is {}",
                                            out.config.size(), kSinkConfigBytesMax)};
  for (const auto& field : fields)
    if (Status status = sink::check_not_secret(field.key()); !status) return std::move(status).error();
  return out;
}

boost::json::object sink_json(std::string_view slug, const sink::StoredSink& row) {
  const std::string key_id = crypto::key_id_of(row.encrypted_secret_key).value_or("");
  return {{"cluster", slug},
          {"tenant", row.tenant},
          {"enabled", row.enabled},
          {"config", boost::json::parse(row.config)},
          {"secretKeySet", true},
          {"encryptionKeyId", key_id},
          {"updatedAt", json_time(row.updated_at_us)}};
}

// A stored secret is used only with the endpoint and the access key that it was given for. Otherwise a caller
// who does not know it could have requests signed with it sent to a server of their choice.
bool keeps_credentials(const sink::StoredSink& stored, const sink::UnitSettings& wanted) {
  const auto before = sink::check_tenant_document(stored.tenant, stored.config);
  return before && before->endpoint == wanted.endpoint && before->access_key == wanted.access_key;
}

sink::AccountStatus sink_status_of(AccountStatus status) {
  switch (status) {
    case AccountStatus::active:
      return sink::AccountStatus::active;
    case AccountStatus::grace:
    case AccountStatus::push_blocked:
      return sink::AccountStatus::push_blocked;
    case AccountStatus::suspended:
      return sink::AccountStatus::suspended;
    case AccountStatus::deleting:
      break;
  }
  return sink::AccountStatus::deleting;
}

class SinkRoutes {
 public:
  SinkRoutes(Context& context, SinkSupport support) : context_(context), support_(support) {}

  Task<http::Response> get(http::Request request) const {
    const auto cluster = co_await find_cluster(request.params.at(0));
    if (!cluster) co_return cluster.error();
    const auto row = co_await read_row((*cluster)->id);
    if (!row) co_return unavailable_response(row.error());
    if (!row->sink) co_return error_response(404, "s3_unset", "the cluster has no sink");
    const http::Response lake =
        co_await call_broker(context_, row->sink->tenant, http::Method::get, "/api/v1/lake");
    boost::json::object body = sink_json((*cluster)->slug, *row->sink);
    boost::system::error_code ignored;  // the state is then null
    body["state"] = boost::json::parse(lake.status == 200 ? lake.body : "", ignored);
    co_return json_response(200, body);
  }

  Task<http::Response> put(http::Request request) const {
    const auto wanted = parse_sink_request(request.body);
    if (!wanted) co_return invalid_request(wanted.error().what);
    const auto cluster = co_await find_cluster(request.params.at(0));
    if (!cluster) co_return cluster.error();
    const auto row = co_await read_row((*cluster)->id);
    if (!row) co_return unavailable_response(row.error());
    const OrResponse<void> key = co_await activate_key();
    bool written = false;
    // As an update of the directory, the write cannot follow the purge of a tenant that is being deleted.
    const DirectoryStore::Decide decide = [&](const Directory& directory, Changes& changes) {
      const auto account = directory.account((*cluster)->id);
      if (!account) return control::unknown_response("cluster", (*cluster)->slug);
      const auto next = next_row(*account, *wanted, row->sink, key);
      if (!next) return next.error();
      written = !row->sink || next->updated_at_us != row->sink->updated_at_us;
      if (written) changes.other.push_back(put_sink_row(*next, row->version));
      return json_response(200, sink_json((*cluster)->slug, *next));
    };
    http::Response response = co_await context_.store->update(decide);
    if (written && response.status == 200)
      context_.log.info("s3_sink_set",
                        {{"cluster", (*cluster)->slug}, {"secret", wanted->secret_key ? "set" : "kept"}});
    co_return response;
  }

  Task<http::Response> remove(http::Request request) const {
    const auto cluster = co_await find_cluster(request.params.at(0));
    if (!cluster) co_return cluster.error();
    std::vector<machine::KvOp> ops{remove_sink((*cluster)->id)};
    const auto outcome = co_await context_.store->kv(std::move(ops));
    if (!outcome) co_return unavailable_response(outcome.error());
    const bool removed = outcome->ops.at(0).applied;
    if (removed) context_.log.info("s3_sink_removed", {{"cluster", (*cluster)->slug}});
    co_return json_response(200, boost::json::object{{"cluster", (*cluster)->slug}, {"removed", removed}});
  }

 private:
  static tl::unexpected<http::Response> refuse(int status, std::string_view code, std::string_view text) {
    return tl::unexpected(error_response(status, code, text));
  }

  Task<OrResponse<Ref<Cluster>>> find_cluster(std::string slug) const {
    if (!is_slug(slug)) co_return refuse(400, "invalid", fmt::format("the slug must be {}", kSlugRule));
    const Status current = co_await context_.store->catch_up();
    if (!current) co_return tl::unexpected(unavailable_response(current.error()));
    if (const auto account = context_.directory().account_by_slug(slug)) co_return account->cluster;
    co_return tl::unexpected(control::unknown_response("cluster", slug));
  }

  Task<Result<SinkRowRead>> read_row(std::string cluster_id) const {
    std::vector<machine::KvOp> ops{sink_row_op(machine::KvKind::get, cluster_id)};
    const auto outcome = co_await context_.store->kv(std::move(ops));
    if (!outcome) co_return outcome.error();
    SinkRowRead out;
    if (const auto& found = outcome->ops.at(0).row) {
      out.version = found->version;
      if (auto parsed = sink::parse_sink_row(found->value)) out.sink = *std::move(parsed);
    }
    co_return out;
  }

  // Fails unless this node may encrypt: with a wrong key it would store a secret that the others cannot read.
  Task<OrResponse<void>> activate_key() const {
    if (support_.cipher == nullptr)
      co_return refuse(409, "encryption_required",
                       "set QUEEN_ENCRYPTION_KEY on every node to store a secretKey");
    broker::Broker& owner = context_.broker_of(broker::kProxyTenant);
    const auto submit = [&](machine::Command command, broker::Callback<machine::Outcome> done) {
      command.deadline_mono_us = context_.clock.mono_us() + kKeyActivationUs;
      owner.writes().submit(std::move(command), std::move(done));
    };
    const auto start = [&](broker::Callback<void> done) {
      broker::EncryptionKeys(support_.cipher, owner.queries().state())
          .activate(submit, make_uuid_v7(context_.clock.wall_us(), context_.random), std::move(done));
    };
    const auto active = co_await callback_result<broker::RequestResult<void>>(context_.executor, start);
    if (active) co_return OrResponse<void>();
    const broker::RequestError& error = active.error();
    co_return refuse(503, error.code == broker::kKeyMissing ? broker::kKeyMissing : "unavailable",
                     error.error);
  }

  // Returns `stored` itself if the request changes nothing. `key` is the result of activate_key().
  OrResponse<sink::StoredSink> next_row(const Account& account, const SinkRequest& wanted,
                                        const std::optional<sink::StoredSink>& stored,
                                        const OrResponse<void>& key) const {
    if (auto refusal = control::check_own_tenant(context_, *account.cluster))
      return tl::unexpected(*std::move(refusal));
    if (account.status == AccountStatus::deleting)
      return tl::unexpected(control::deleting_response("cluster", account.cluster->slug));
    const std::string& tenant = account.cluster->broker_tenant;
    const auto settings = sink::check_tenant_document(tenant, wanted.config);
    if (!settings) return refuse(400, "invalid", settings.error().what);
    // Each listed queue costs a lease and requests to the bucket, even if it does not exist.
    const std::int64_t queues_max =
        std::min(account.limits.max_queues.value_or(kSinkQueuesMax), kSinkQueuesMax);
    if (std::ssize(settings->queues) > queues_max)
      return refuse(400, "invalid",
                    fmt::format("queues may name at most {} queues; use * for all", queues_max));
    if (!key) return tl::unexpected(key.error());
    if (!wanted.secret_key && !stored) return refuse(400, "invalid", "secretKey is required");
    if (!wanted.secret_key && !keeps_credentials(*stored, *settings))
      return refuse(400, "invalid", "secretKey is required when endpoint or accessKey changes");

    sink::StoredSink next{account.cluster->id, tenant, wanted.enabled, wanted.config, {}, 0};
    next.encrypted_secret_key =
        wanted.secret_key
            ? support_.cipher->encrypt({crypto::Purpose::sink_secret, tenant}, *wanted.secret_key)
            : under_current_key(*stored);
    if (stored && next.enabled == stored->enabled &&
        next.encrypted_secret_key == stored->encrypted_secret_key &&
        boost::json::parse(next.config) == boost::json::parse(stored->config))
      return *stored;
    next.updated_at_us = std::max(context_.clock.wall_us(), stored ? stored->updated_at_us + 1 : 0);
    return next;
  }

  // Returns the stored secret, encrypted again if it has one of this node's old keys.
  std::string under_current_key(const sink::StoredSink& stored) const {
    const crypto::PayloadCipher& cipher = *support_.cipher;
    const crypto::Binding binding{crypto::Purpose::sink_secret, stored.tenant};
    const std::string& before = stored.encrypted_secret_key;
    if (crypto::key_id_of(before) == cipher.current_key_id()) return before;
    const auto secret = cipher.decrypt(binding, before);
    return secret ? cipher.encrypt(binding, *secret) : before;
  }

  Context& context_;
  const SinkSupport support_;
};

}  // namespace

void add_sink_routes(http::Routes& routes, Context& context, SinkSupport support) {
  // Shared by the handlers, and by their coroutines while they run.
  const auto sinks = std::make_shared<const SinkRoutes>(context, support);
  const http::Handler unavailable = [](const http::Request&, http::Responder responder) {
    responder.send(error_response(404, "s3_unavailable", "this node runs no sinks; set QUEEN_S3_EMBEDDED"));
  };
  for (const auto& [method, handle] : {std::pair{http::Method::get, &SinkRoutes::get},
                                       {http::Method::put, &SinkRoutes::put},
                                       {http::Method::del, &SinkRoutes::remove}})
    routes.add(method, kSinkRoute,
               support.runs_sinks
                   ? on_executor(context, Sender::control_plane, std::bind_front(handle, sinks))
                   : unavailable);
}

machine::KvOp remove_sink(std::string_view cluster_id) {
  return sink_row_op(machine::KvKind::del, cluster_id);
}

sink::ClusterStatus sink_cluster_status(const Context& context, std::string_view cluster_id) {
  // Read first: seeding ends only after the directory has caught up with the leader.
  const bool provisional = !context.seeded;
  const Ref<Account> account = context.directory().account(cluster_id);
  if (!account) return {.slug = "", .provisional = provisional};
  return {account->cluster->slug, sink_status_of(account->cluster->status),
          sink_status_of(account->tenant->status), provisional};
}

}  // namespace queen::proxy
