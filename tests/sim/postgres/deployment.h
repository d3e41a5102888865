// The two databases of a history, and the production supervisor on each of its nodes.
#pragma once

#include "connector/service/service.h"
#include "postgres/model/document_json.h"
#include "postgres/service/engine.h"
#include "sim/postgres/plan.h"
#include "sim/postgres/server.h"
#include "sim/postgres/target.h"

namespace queen::sim::pg {

inline constexpr const char* kConnectorThread = "queen-pg";
// The source's queues: for the events of all tables, and for the rows of the outbox.
inline constexpr const char* kChanges = "changes";
inline constexpr const char* kOrders = "orders";
inline constexpr const char* kLakeSink = "default";

class Deployment {
 public:
  // The nodes run connectors from their next boot on.
  Deployment(Harness& harness, const PostgresPlan& plan);
  // Call it before this object or a client is destroyed: a node that stops still runs their callbacks.
  void kill_nodes() const;

  // Returns the nodes that can be asked.
  std::vector<SimNode*> running_nodes() const;
  // Returns null if no running node believes that it leads.
  SimNode* leader() const;
  // `node` must be running.
  std::vector<connector::ConnectorReport> reports_of(SimNode& node) const;

  Harness& harness;
  Server source;
  Target target;

  // For the operator's edits and reads, which may outlast a node.
  const std::unique_ptr<connector::Engine> engine = postgres::make_engine(nullptr);
  const connector::Engines engines{{engine.get()}};

 private:
  class NodeConnectors;
  std::map<const SimNode*, connector::Service*> services_;
};

}  // namespace queen::sim::pg
