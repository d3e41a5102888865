// What other routes need of the connectors, whose module builds on this one.
#pragma once

#include <boost/describe/class.hpp>
#include <cstdint>
#include <string>
#include <vector>

#include "base/async/task.h"
#include "base/request_error.h"

namespace queen::api {

class Request;

struct ConnectorUse {
  std::string name;
  bool is_visible = false;          // the caller may list it
  std::vector<std::string> queues;  // those that it writes or reads
  // For an erasure's receipt: what the other system keeps. It names only a visible connector.
  std::string remainder;

  bool is_source = false;
  // Set for a sink that applies deletions, which an erasure waits for: its consumer group, and the key of its
  // document.
  std::string awaited_group = {}, document_key = {};
  std::string consumer_group = {};  // of any sink
};

// A replication slot that may still exist, and keep WAL, although its source is gone.
struct SlotLeft {
  std::string connector, host;
  std::uint16_t port = 0;
  std::string database, slot;
};
BOOST_DESCRIBE_STRUCT(SlotLeft, (), (connector, host, port, database, slot))

struct ConnectorsRemoved {
  bool found = false;
  std::vector<SlotLeft> slots_left = {};
};

// Thread-safe. The methods act on the request's tenant.
class ConnectorHooks {
 public:
  virtual ~ConnectorHooks() = default;

  // Returns the connectors in this node's store, by name.
  virtual std::vector<ConnectorUse> uses(const Request& request) const = 0;
  // Returns the body of GET /api/v1/connectors. It needs no leader, but then lacks what only that knows. Ends
  // on any thread.
  virtual Task<std::string> list_json(Request& request) const = 0;
  // Deletes every connector, whatever the caller's grants, after giving the sources some seconds to drop
  // their slots. Continues like Request::submit(), and has its errors; repeating the call then goes on with
  // the rest.
  virtual Task<RequestResult<ConnectorsRemoved>> remove_all(Request& request) const = 0;
};

}  // namespace queen::api
