// What a module implements to connect Queen with one type of system. The field `engine` of a document names
// it.
//
// This module stores the documents, seals their secrets, checks grants, serves the routes, and keeps a Worker
// running on the leader. An engine says what a document means, and moves the messages.
#pragma once

#include <memory>
#include <span>

#include "api/connector_hooks.h"
#include "base/metrics_page.h"
#include "connector/model/context.h"
#include "connector/model/document.h"
#include "machine/commands/kv.h"

namespace queen::connector {

// Does the work of one version of a connector's row. It is used only on the context's executor, for one task
// at a time. A task borrows `secret`, and ends soon after a stop is requested, with any result.
//
// Two nodes may both run a connector for a moment. The engine must make that safe.
class Worker {
 public:
  virtual ~Worker() = default;

  // Moves messages until an error or a stop. It is called again after a pause.
  virtual Task<RunResult<void>> run(const std::string& secret) = 0;
  // Removes what a deleted source has made in the other system. It is repeated until it succeeds.
  virtual Task<RunResult<void>> release(const std::string& /*secret*/) { co_return {}; }

  // While a connector is disabled or fails, observe() keeps its figures current, every few seconds.
  virtual bool can_observe() const { return false; }
  virtual Task<void> observe(const std::string& /*secret*/) { co_return; }

  // Returns what the engine reports besides the Status: a JSON object that has none of its fields.
  virtual std::string figures() const { return "{}"; }
};

// A family of Prometheus metrics, with a series for each connector that has a value.
struct Metric {
  std::string_view name;
  MetricsPage::Type type;
  std::string_view help;
  std::optional<std::uint64_t> (*read)(const ConnectorReport&);
};

// What a check has found.
struct Diagnosis {
  std::vector<Failure> problems = {};    // these keep the connector from running
  std::vector<std::string> advice = {};  // what the operator should change, although it can run
};

// Thread-safe. No method blocks. Every Document and StoredConnector that it is given is one of its own.
class Engine {
 public:
  // All of it has static storage.
  struct Traits {
    std::string_view name;
    // For OpenAPI: the body of a PUT, the result of view(), the enum of the codes of errors, and a body.
    const wire::Shape *request, *view, *codes;
    std::string_view example;
    std::span<const Metric> metrics = {};

    // Parts of errors.
    std::string_view secret;             // what it is called, such as "password"
    std::string_view secret_field;       // its path in a document
    std::string_view scope_fields;       // those of Document::secret_scope, such as "host or port"
    std::string_view fewer_connections;  // how a tenant can need fewer, such as "delete one"
    std::string_view released = {};      // what Worker::release() removes
    std::string_view restored;           // the whole message for Standing::restored
  };

  explicit Engine(const Traits& given) : traits(given) {}
  virtual ~Engine() = default;

  const Traits traits;

  // Documents.

  // Reads the object in a request; see strict_json.h. Errors: invalid_connector, without any part of a
  // secret.
  virtual RequestResult<ParsedDocument> parse(std::string_view name, const JsonValue& body) const = 0;
  // Reads a Document::json, and skips unknown fields. Errors: corrupt.
  virtual Result<Document> decode(std::string_view name, std::string_view json) const = 0;
  // Returns whether a request with ParsedDocument::keeps_secret leaves out a part that `stored` has.
  virtual bool lacks_secret_of(const Document& /*sent*/, const Document& /*stored*/) const { return true; }
  // Returns the secret to store for a request with ParsedDocument::keeps_secret.
  virtual std::string complete_secret(std::string_view /*sent*/, std::string stored) const { return stored; }
  // Returns the document to store for a request with ParsedDocument::keeps_settings. `stored` may be null.
  virtual Document complete_document(broker::Broker& /*broker*/, std::string_view /*name*/, Document sent,
                                     const Document* /*stored*/) const {
    return sent;
  }

  // Changes. Each of these returns why one is refused, or nothing.

  // For a PUT or a check: whether this build, this cluster and a caller with `reach` can have the document.
  virtual std::optional<RequestError> admit(broker::Broker& broker, const Document& wanted,
                                            Reach reach) const = 0;
  // `other` is another connector of the tenant, which the caller may not be allowed to see.
  virtual std::optional<RequestError> check_beside(const Document& /*wanted*/,
                                                   const Document& /*other*/) const {
    return std::nullopt;
  }
  // Both are sources, or both are sinks.
  virtual std::optional<RequestError> check_replaces(broker::Broker& /*broker*/,
                                                     const std::string& /*tenant*/,
                                                     const Document& /*wanted*/,
                                                     const StoredConnector& /*stored*/) const {
    return std::nullopt;
  }
  // For the resync of a source without `force`.
  virtual std::optional<RequestError> check_resync(const Document& /*source*/) const { return std::nullopt; }
  // Returns the key in StoredConnector::part_resyncs of the table that a request to resync it spells.
  virtual RequestResult<std::string> part_to_resync(const Document& /*source*/,
                                                    std::string_view /*table*/) const {
    return RequestError{ErrorCode::bad_request, "this source can be resynced only as a whole"};
  }

  // Progress, as this node's store has it.

  // Names a part of the connector whose messages are lost until the worker has started it, such as "the
  // outbox public.events". A request that starts one waits until there is none.
  virtual std::optional<std::string> unstarted_part(broker::Broker& /*broker*/, const std::string& /*tenant*/,
                                                    const StoredConnector& /*connector*/) const {
    return std::nullopt;
  }
  // Whether `wanted` would only go on with what `stored` has started.
  virtual bool continues(broker::Broker& /*broker*/, const std::string& /*tenant*/,
                         const Document& /*wanted*/, const StoredConnector& /*stored*/) const {
    return false;
  }

  // Running. These are called on the service's executor.

  // The references outlive the worker. It continues the counts in `earlier_figures`.
  virtual std::unique_ptr<Worker> worker(Context& context, const StoredConnector& connector,
                                         std::string_view earlier_figures) const = 0;

  struct Checked {
    std::string tenant, name;
    Document document;
    std::string secret;
    Reach reach = Reach::tenant;
    bool continues = false;             // see continues()
    bool is_upgraded = true;            // see machine/model/upgrade.h
    std::vector<Document> others = {};  // the tenant's other connectors that the caller may know of
  };
  // Connects, and returns what would keep the connector from running, or why it could not find that out. It
  // changes nothing, borrows `checked`, and ends soon after a stop is requested.
  virtual Task<RunResult<Diagnosis>> check(const Checked& checked, std::stop_token stop) const = 0;

  // Responses. Neither has a secret.

  // Returns the JSON object of GET: the document, `name`, `updatedAt`, `deleting` and `status`.
  virtual std::string view(broker::Broker& broker, const std::string& tenant,
                           const StoredConnector& connector, const ConnectorReport& report) const = 0;
  // Returns that of a dry run.
  virtual std::string preview(broker::Broker& broker, const StoredConnector& connector, bool has_secret,
                              bool changes_secret) const = 0;

  // Removal.

  // Returns the operations that delete the rows which its workers have written.
  virtual std::vector<machine::KvOp> forget(broker::Broker& /*broker*/, const std::string& /*tenant*/,
                                            const StoredConnector& /*connector*/) const {
    return {};
  }
  // For the purge of a tenant, which is about to delete a connector without Worker::release(). Adds what
  // stays behind to `out`, and logs it, because the response may be lost.
  virtual void report_left(broker::Broker& /*broker*/, const std::string& /*tenant*/,
                           const StoredConnector& /*connector*/, Logger& /*log*/,
                           api::ConnectorsRemoved& /*out*/) const {}
  // Returns the sentence of an erasure's receipt about what the other system keeps. `subject` is such as "the
  // source orders", or "a source".
  virtual std::string remainder(const Document& document, std::string_view subject) const = 0;
};

// The engines of a node, which outlive this object. The first is that of a document which names none.
class Engines {
 public:
  explicit Engines(std::vector<const Engine*> all);

  std::span<const Engine* const> all() const { return all_; }
  const Engine& of(const Document& document) const;

  // Reads the body of a request for the connector `name`. Errors: bad_connector_name, invalid_connector.
  RequestResult<ParsedDocument> parse(std::string_view name, std::string_view body) const;
  // Reads a stored document. Errors: corrupt.
  Result<Document> decode(std::string_view name, const JsonValue& json) const;

 private:
  const Engine* find(std::string_view name) const;
  // Returns null if `document` names an unknown engine.
  const Engine* named_in(const JsonValue& document) const;

  std::vector<const Engine*> all_;
};

// Errors: bad_connector_name.
std::optional<RequestError> check_connector_name(std::string_view name);

}  // namespace queen::connector
