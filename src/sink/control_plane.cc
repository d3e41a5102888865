#include "sink/control_plane.h"

#include <fmt/format.h>

#include "base/text.h"
#include "json/field_reader.h"

namespace queen::sink {
namespace {

constexpr std::uint32_t kPage = 1000;

class KvControlPlane final : public ControlPlanePort {
 public:
  KvControlPlane(BrokerPort& proxy, Executor& executor, ClusterStatusLookup cluster_status)
      : calls_(proxy, executor), cluster_status_(std::move(cluster_status)) {}

  Task<CallOutcome<SinkRowPage>> page(std::string after) override {
    machine::KvOp op;
    op.kind = machine::KvKind::get_prefix;
    op.ns = kSinkRowNamespace;
    op.prefix = kSinkRowPrefix;
    op.after = std::move(after);
    op.limit = kPage;
    std::vector<machine::KvOp> ops{std::move(op)};
    auto response = co_await calls_.kv(std::move(ops));
    if (!response) co_return tl::unexpected(response.error());
    if (response->ops.empty())
      co_return tl::unexpected(make_call_error(CallClass::body, 0, "the KV scan returned no result"));
    machine::KvOpOutcome& found = response->ops[0];
    SinkRowPage out;
    for (machine::KvFound& row : found.rows) {
      const std::string cluster_id = row.key.substr(kSinkRowPrefix.size());
      out.rows.push_back({.key = row.key,
                          .value = std::move(row.value),
                          .stored_at_us = row.updated_at,
                          .cluster_status = cluster_status_(cluster_id)});
    }
    if (found.truncated) out.next = found.next_after;
    co_return out;
  }

 private:
  BrokerCalls calls_;
  ClusterStatusLookup cluster_status_;
};

}  // namespace

Result<StoredSink> parse_sink_row(std::string_view json) {
  simdjson::dom::parser parser;
  auto document = parse_json(parser, json, "the sink row");
  if (!document) return std::move(document).error();
  FieldReader fields("the sink row", *document);
  StoredSink out;
  out.cluster_id = fields.text("cluster_id");
  out.tenant = fields.text("broker_tenant");
  if (const auto enabled = fields.raw("enabled"); !enabled || enabled->get(out.enabled) != simdjson::SUCCESS)
    fields.fail("has no field enabled that is a boolean");
  if (const auto config = fields.raw("config"); config && config->is_object()) {
    out.config = simdjson::minify(*config);
  } else {
    fields.fail("has no field config that is an object");
  }
  out.encrypted_secret_key = fields.text("secret_key_sealed");
  out.updated_at_us = fields.integer("updated_at_us");
  if (out.tenant.empty() || out.cluster_id.empty()) fields.fail("names no cluster or no tenant");
  if (auto status = fields.status(); !status) return std::move(status).error();
  return out;
}

std::string encode_sink_row(const StoredSink& sink) {
  return fmt::format(
      R"({{"cluster_id":{},"broker_tenant":{},"enabled":{},"config":{},"secret_key_sealed":{},"updated_at_us":{}}})",
      json_string(sink.cluster_id), json_string(sink.tenant), sink.enabled, sink.config,
      json_string(sink.encrypted_secret_key), sink.updated_at_us);
}

std::unique_ptr<ControlPlanePort> make_kv_control_plane(BrokerPort& proxy, Executor& executor,
                                                        ClusterStatusLookup cluster_status) {
  return std::make_unique<KvControlPlane>(proxy, executor, std::move(cluster_status));
}

}  // namespace queen::sink
