// The Kafka protocol without sockets or threads, so that tests and the simulator can drive it.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "base/async/fair_pool.h"
#include "base/ids.h"
#include "base/response_budget.h"
#include "broker/replicas.h"
#include "http/frames.h"
#include "kafka/settings.h"
#include "request/access_rules.h"
#include "request/admission.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::placement {
class Relay;
}

namespace queen::kafka {

using Transport = http::FrameTransport;
using Session = http::FrameSession;
using http::RequestFrame;

// The references and pointers must outlive the service.
struct ServiceParts {
  Executor& executor;  // takes the place of a connection's thread for relayed requests
  Random& random;
  Logger log;
  Settings settings{};
  broker::TenantGroups tenants = broker::TenantGroups();
  placement::Relay* relay = nullptr;       // null without placement
  request::Authenticator authenticator{};  // if empty, no login is needed
  bool user_names_tenant = false;          // a SASL user that is a UUID acts like x-queen-tenant
  const crypto::PayloadCipher* cipher = nullptr;
  std::shared_ptr<ResponseBudget> responses = std::make_shared<ResponseBudget>();
  std::uint64_t request_bytes_max = 64 << 20;  // also after decompression
  FairPool* parsers = nullptr;                 // decodes large requests, if set
  std::shared_ptr<request::AccessRules> rules = std::make_shared<request::AccessRules>();  // of all ports
};

// Thread-safe. Stop the relay, the brokers and all executors before destroying it.
class Service {
 public:
  virtual ~Service() = default;
  static std::unique_ptr<Service> make(ServiceParts parts);

  // Serves the tenants of a replica. `executor` runs its timers and coordinates its groups.
  virtual std::unique_ptr<broker::Attachment> attach(std::size_t group, broker::Broker& broker,
                                                     Executor& executor) = 0;

  // `transport` must live until it is closed or disconnect() is called. The addresses are those of the client
  // and of this node. Requests in flight share the session. Returns null until group 0 is attached.
  virtual std::shared_ptr<Session> connect(Transport& transport, Executor& executor, std::string address,
                                           std::string local_address) = 0;
  // Returns metric families in the Prometheus text format.
  virtual std::string metrics_text() const = 0;
};

}  // namespace queen::kafka
