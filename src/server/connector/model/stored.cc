#include "connector/model/stored.h"

#include "connector/model/keys.h"
#include "connector/model/origin.h"
#include "crypto/payload_cipher.h"
#include "machine/model/system_namespaces.h"
#include "query/state/state_reads.h"
#include "query/store_scan.h"

namespace queen::connector {

BOOST_DESCRIBE_ENUM(Reach, administrator, tenant)

namespace {

struct ConnectorRow {
  static constexpr bool kAllRequired = true;
  JsonValue document;
  std::string password;  // the sealed secret
  Reach reach = Reach::tenant;
  bool has_plan = false;
  std::uint64_t resyncs = 0;
  bool deleting = false;
  std::string origin;
  wire::Omitted<std::map<std::string, std::uint64_t>> part_resyncs{};
  wire::Omitted<std::uint64_t> restores{};
};
BOOST_DESCRIBE_STRUCT(ConnectorRow, (),
                      (document, password, reach, has_plan, resyncs, deleting, origin, part_resyncs,
                       restores))

// A tenant has no NUL, so equal texts have equal parts.
std::string associated_data(std::string_view tenant, const Document& document) {
  return std::string(tenant) + '\0' + document.secret_scope;
}

Bytes documents_prefix(std::string_view tenant) {
  return store::kKv.prefix(tenant, machine::kConnectorsNamespace).append(kDocumentPrefix);
}

}  // namespace

std::string encode_connector(const StoredConnector& connector) {
  ConnectorRow row{.document = wire::raw(connector.document.json),
                   .password = connector.sealed_secret,
                   .reach = connector.reach,
                   .has_plan = connector.has_plan,
                   .resyncs = connector.resyncs,
                   .deleting = connector.deleting,
                   .origin = connector.origin};
  if (!connector.part_resyncs.empty()) row.part_resyncs = connector.part_resyncs;
  if (connector.restores > 0) row.restores = connector.restores;
  return wire::to_json(row);
}

Result<StoredConnector> decode_connector(const Engines& engines, std::string_view name,
                                         std::string_view json) {
  auto row = wire::from_json<ConnectorRow>(json, "the row of a connector");
  if (!row) return std::move(row).error();
  auto document = engines.decode(name, row->document);
  if (!document) return std::move(document).error();

  return StoredConnector{.name = std::string(name),
                         .document = *std::move(document),
                         .sealed_secret = std::move(row->password),
                         .reach = row->reach,
                         .has_plan = row->has_plan,
                         .resyncs = row->resyncs,
                         .part_resyncs = row->part_resyncs.value_or(std::map<std::string, std::uint64_t>()),
                         .deleting = row->deleting,
                         .origin = std::move(row->origin),
                         .restores = row->restores.value_or(0)};
}

Standing standing_of(broker::Broker& broker, const StoredConnector& connector) {
  if (connector.origin != origin_of(broker.queries().state())) return Standing::restored;
  if (connector.deleting) return Standing::deleting;
  return connector.document.enabled ? Standing::runs : Standing::disabled;
}

Bytes seal_secret(const crypto::PayloadCipher& cipher, std::string_view tenant, const Document& document,
                  std::string_view secret) {
  return cipher.encrypt({crypto::Purpose::connector_secret, associated_data(tenant, document)}, secret);
}

std::optional<std::string> unseal(const crypto::PayloadCipher* cipher, std::string_view tenant,
                                  const StoredConnector& connector) {
  if (connector.sealed_secret.empty()) return "";
  if (cipher == nullptr) return std::nullopt;
  return cipher->decrypt({crypto::Purpose::connector_secret, associated_data(tenant, connector.document)},
                         connector.sealed_secret);
}

std::optional<store::KvRow> find_connector_row(broker::Broker& broker, const std::string& tenant,
                                               const std::string& key) {
  return store::kKv.get(broker.queries().state().rows().read(), {tenant, machine::kConnectorsNamespace, key});
}

std::optional<StoredConnector> find_connector(const Engines& engines, broker::Broker& broker,
                                              const std::string& tenant, std::string_view name) {
  const auto row = find_connector_row(broker, tenant, document_key(name));
  if (!row) return std::nullopt;
  auto connector = decode_connector(engines, name, row->value);
  if (!connector) return std::nullopt;

  connector->version = row->version;
  connector->updated_us = row->updated;
  return *std::move(connector);
}

std::map<std::string, std::uint64_t> connector_versions(broker::Broker& broker, const std::string& tenant) {
  std::map<std::string, std::uint64_t> versions;
  query::each_row(broker.queries().state().rows(), store::kKv, documents_prefix(tenant),
                  [&versions](const store::KvKey& key, const store::KvRow& row) {
                    versions.emplace(key.key.substr(kDocumentPrefix.size()), row.version);
                  });
  return versions;
}

std::vector<StoredConnector> connectors_of_tenant(const Engines& engines, broker::Broker& broker,
                                                  const std::string& tenant) {
  std::vector<StoredConnector> all;
  for (const auto& [name, version] : connector_versions(broker, tenant))
    if (auto connector = find_connector(engines, broker, tenant, name)) all.push_back(*std::move(connector));
  return all;
}

std::vector<std::string> tenants_with_connectors(broker::Broker& broker) {
  std::vector<std::string> tenants;
  for (Bytes from;;) {
    const auto view = broker.queries().state().rows().read();
    const auto next = store::kKv.first(view, {}, from);
    if (!next) return tenants;

    if (store::kKv.first(view, documents_prefix(next->tenant))) tenants.push_back(next->tenant);
    from = query::after_name(store::kKv.prefix(next->tenant));
  }
}

}  // namespace queen::connector
