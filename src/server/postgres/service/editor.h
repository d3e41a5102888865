// Changes the connectors of one tenant. The routes use it, and so can a caller without HTTP.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "broker/pipeline/submit.h"
#include "postgres/model/stored.h"

namespace queen::postgres {

// What PUT asks for; see parse_document().
struct WantedConnector {
  std::string name;
  Document document;            // `resyncs` is ignored
  bool keeps_password = false;  // the stored password stays, if there is one
  Reach reach = Reach::administrator;
  bool has_plan = false;  // it comes through the proxy
};

// Each change is atomic, and is made again from the start if another has come first. It works on any node.
// Call it after a read barrier, and keep this object until the task ends. Errors of all: those of
// `authorize` and `submit`; retry.
struct Editor {
  broker::Broker& broker;
  Clock& clock;
  Random& random;
  const crypto::PayloadCipher* cipher = nullptr;  // null if the node has no encryption key
  std::string tenant;
  std::size_t connectors_max = 256;
  std::size_t tenant_connections_max = SIZE_MAX;  // of the connectors with Reach::tenant
  // Is asked about a stored connector before that is changed, or anything is told about it. Empty = allowed.
  std::function<std::optional<RequestError>(const StoredConnector&)> authorize = {};
  broker::Submit submit = {};  // empty = WriteService::submit(); the tasks continue where its task ends

  // Returns what is stored afterwards. It writes nothing if that would change nothing. Errors: conflict,
  // deleting, encryption_required, invalid_connector (the password must be sent again), kind_change,
  // too_many_connectors.
  Task<RequestResult<StoredConnector>> put(WantedConnector wanted) const;

  enum class DropSlot : bool { no, yes };
  enum class Removal : bool { begun, done };
  // Errors: connector_not_found; conflict (the slot of a restored source may not be dropped).
  Task<RequestResult<Removal>> remove(std::string name, DropSlot drop_slot) const;

  enum class Force : bool { no, yes };
  // Errors: connector_not_found, deleting, not_a_source; conflict (the source has an outbox, without
  // `force`).
  Task<RequestResult<void>> resync(std::string name, Force force) const;

  // What put() would store. `document` has its password, and `sealed_password` is the stored one if that can
  // stay, and otherwise empty.
  struct Preview {
    StoredConnector connector;
    bool changes_password = false;
  };
  // Makes the checks of put(), and writes nothing.
  RequestResult<Preview> preview(const WantedConnector& wanted) const;
  // Returns the wanted document with the password that it would run with. Errors: those of `authorize`;
  // invalid_connector.
  RequestResult<Document> with_password(const WantedConnector& wanted) const;
};

RequestError connector_not_found(std::string_view name);

// Returns the command that deletes all rows of a connector, unless its document has changed. The types that a
// source has announced stay for a day.
machine::KvCommand forget_connector(broker::Broker& broker, const std::string& tenant,
                                    const StoredConnector& connector);

}  // namespace queen::postgres
