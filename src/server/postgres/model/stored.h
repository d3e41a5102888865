// A connector as its KV row has it, and how to read those rows. docs/formats/connectors.md has the JSON.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "broker/broker.h"
#include "postgres/model/document.h"
#include "postgres/pq/network.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::postgres {

struct StoredConnector {
  std::string name;
  Document document;      // without its password
  Bytes sealed_password;  // an envelope (crypto/envelope.h); empty if there is no password
  Reach reach = Reach::administrator;
  bool has_plan = false;    // it was last PUT through the proxy
  bool deleting = false;    // a source that goes once its slot is dropped
  std::string origin = {};  // origin_of() at the last PUT

  // Of the KV row.
  std::uint64_t version = 0;
  std::int64_t updated_us = 0;

  // Exactly one of these two is null.
  const SourceSettings* source() const { return std::get_if<SourceSettings>(&document.settings); }
  const SinkSettings* sink() const { return std::get_if<SinkSettings>(&document.settings); }
};

// Returns the value of the row with the key document_key().
std::string encode_connector(const StoredConnector& connector);
// Leaves `version` and `updated_us` at 0. Errors: corrupt.
Result<StoredConnector> decode_connector(std::string_view name, std::string_view json);

// What is to be done with a stored connector.
enum class Standing : std::uint8_t {
  runs,
  disabled,  // by its document; a source's slot is still watched
  deleting,
  // The broker's data is a copy, and the original may still be using the database. Nothing connects to it
  // until the connector is put again.
  restored,
};
// The only place that decides this. The supervisor asks again about twice a second, on the leader.
Standing standing_of(broker::Broker& broker, const StoredConnector& connector);

// The password decrypts only for the tenant, host, port and TLS settings that it was encrypted for, so a
// changed row cannot send it elsewhere.
Bytes seal_password(const crypto::PayloadCipher& cipher, std::string_view tenant,
                    const ConnectionSettings& connection);
// Returns the document with its password. `cipher` may be null. Errors: unseal.
ConnectorResult<Document> unseal(const crypto::PayloadCipher* cipher, std::string_view tenant,
                                 const StoredConnector& connector);

// The functions below read this node's store, and are thread-safe. Lists are in the order of the names, and
// leave out a row that does not decode.
std::optional<StoredConnector> find_connector(broker::Broker& broker, const std::string& tenant,
                                              std::string_view name);
std::vector<StoredConnector> connectors_of_tenant(broker::Broker& broker, const std::string& tenant);
// Those that write to the queue or read it.
std::vector<StoredConnector> connectors_of_queue(broker::Broker& broker, const std::string& tenant,
                                                 std::string_view queue);
// Returns the version of each connector's row, by name. It decodes none.
std::map<std::string, std::uint64_t> connector_versions(broker::Broker& broker, const std::string& tenant);
// Seeks once for each tenant that has KV rows, so do not call it on a thread that serves connections.
std::vector<std::string> tenants_with_connectors(broker::Broker& broker);
// Returns any row of the namespace, such as that of pointer_key().
std::optional<store::KvRow> find_connector_row(broker::Broker& broker, const std::string& tenant,
                                               const std::string& key);

// Returns the queues that a connector writes to or reads, sorted and each once. For a source with an outbox
// they include rejected_queue().
std::vector<std::string> queues_of(std::string_view name, const Document& document);
inline std::string rejected_queue(std::string_view connector) {
  return "pg-" + std::string(connector) + ".rejected";
}

}  // namespace queen::postgres
