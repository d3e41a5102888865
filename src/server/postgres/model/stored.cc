#include "postgres/model/stored.h"

#include <algorithm>

#include "crypto/payload_cipher.h"
#include "machine/model/system_namespaces.h"
#include "postgres/model/document_json.h"
#include "postgres/model/keys.h"
#include "postgres/model/origin.h"
#include "query/state/state_reads.h"
#include "query/store_scan.h"

namespace queen::postgres {

BOOST_DESCRIBE_ENUM(Reach, administrator, tenant)

namespace {

struct ConnectorRow {
  static constexpr bool kAllRequired = true;
  ConnectorDocument document;
  std::string password;
  Reach reach = Reach::tenant;
  bool has_plan = false;
  std::uint64_t resyncs = 0;
  bool deleting = false;
  std::string origin;
};
BOOST_DESCRIBE_STRUCT(ConnectorRow, (), (document, password, reach, has_plan, resyncs, deleting, origin))

// Returns the associated data of a password. No part has a NUL, so equal texts have equal parts.
std::string password_scope(std::string_view tenant, const ConnectionSettings& connection) {
  return fmt::format("{1}{0}{2}{0}{3}{0}{4}{0}{5}", '\0', tenant, connection.host, connection.port,
                     static_cast<int>(connection.ssl_mode), connection.ssl_root_cert);
}

Bytes documents_prefix(std::string_view tenant) {
  return store::kKv.prefix(tenant, machine::kConnectorsNamespace).append(kDocumentPrefix);
}

}  // namespace

std::string encode_connector(const StoredConnector& connector) {
  return wire::to_json(ConnectorRow{.document = document_to_json(connector.document),
                                    .password = connector.sealed_password,
                                    .reach = connector.reach,
                                    .has_plan = connector.has_plan,
                                    .resyncs = connector.document.resyncs,
                                    .deleting = connector.deleting,
                                    .origin = connector.origin});
}

Result<StoredConnector> decode_connector(std::string_view name, std::string_view json) {
  auto row = wire::from_json<ConnectorRow>(json, "the row of a connector");
  if (!row) return std::move(row).error();
  auto parsed = document_from_json(name, row->document);
  if (!parsed) return Error{Errc::corrupt, "the row of a connector is invalid: " + parsed.error().error};

  parsed->document.resyncs = row->resyncs;
  return StoredConnector{.name = std::string(name),
                         .document = std::move(parsed->document),
                         .sealed_password = std::move(row->password),
                         .reach = row->reach,
                         .has_plan = row->has_plan,
                         .deleting = row->deleting,
                         .origin = std::move(row->origin)};
}

Standing standing_of(broker::Broker& broker, const StoredConnector& connector) {
  if (connector.origin != origin_of(broker.queries().state())) return Standing::restored;
  if (connector.deleting) return Standing::deleting;
  return connector.document.enabled ? Standing::runs : Standing::disabled;
}

Bytes seal_password(const crypto::PayloadCipher& cipher, std::string_view tenant,
                    const ConnectionSettings& connection) {
  return cipher.encrypt({crypto::Purpose::connector_secret, password_scope(tenant, connection)},
                        connection.password);
}

ConnectorResult<Document> unseal(const crypto::PayloadCipher* cipher, std::string_view tenant,
                                 const StoredConnector& connector) {
  Document document = connector.document;
  if (connector.sealed_password.empty()) return document;

  std::optional<Bytes> password;
  if (cipher != nullptr)
    password =
        cipher->decrypt({crypto::Purpose::connector_secret, password_scope(tenant, document.connection)},
                        connector.sealed_password);
  if (!password)
    return ConnectorError{.code = Code::unseal,
                          .message =
                              "this node cannot decrypt the stored password; give it the encryption key that "
                              "was in use when the password was set, or PUT the connector with its password"};

  document.connection.password = *std::move(password);
  return document;
}

std::optional<store::KvRow> find_connector_row(broker::Broker& broker, const std::string& tenant,
                                               const std::string& key) {
  return store::kKv.get(broker.queries().state().rows().read(), {tenant, machine::kConnectorsNamespace, key});
}

std::optional<StoredConnector> find_connector(broker::Broker& broker, const std::string& tenant,
                                              std::string_view name) {
  const auto row = find_connector_row(broker, tenant, document_key(name));
  if (!row) return std::nullopt;
  auto connector = decode_connector(name, row->value);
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

std::vector<StoredConnector> connectors_of_tenant(broker::Broker& broker, const std::string& tenant) {
  std::vector<StoredConnector> all;
  for (const auto& [name, version] : connector_versions(broker, tenant))
    if (auto connector = find_connector(broker, tenant, name)) all.push_back(*std::move(connector));
  return all;
}

std::vector<StoredConnector> connectors_of_queue(broker::Broker& broker, const std::string& tenant,
                                                 std::string_view queue) {
  std::vector<StoredConnector> all = connectors_of_tenant(broker, tenant);
  std::erase_if(all, [queue](const StoredConnector& connector) {
    return !std::ranges::binary_search(queues_of(connector.name, connector.document), queue, std::less<>());
  });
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

std::vector<std::string> queues_of(std::string_view name, const Document& document) {
  if (const auto* sink = std::get_if<SinkSettings>(&document.settings)) return {sink->queue};

  std::vector<std::string> queues;
  for (const SourceTable& table : std::get<SourceSettings>(document.settings).tables) {
    queues.push_back(table.queue);
    if (table.outbox) queues.push_back(rejected_queue(name));
  }
  std::ranges::sort(queues);
  queues.erase(std::unique(queues.begin(), queues.end()), queues.end());
  return queues;
}

}  // namespace queen::postgres
