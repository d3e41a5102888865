// The Kafka protocol without sockets or threads, so that tests and the simulator can drive it.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "api/access_rules.h"
#include "api/admission.h"
#include "base/async/fair_pool.h"
#include "base/ids.h"
#include "base/response_budget.h"
#include "http/frames.h"
#include "kafka/settings.h"

namespace queen::crypto {
class PayloadCipher;
}

namespace queen::kafka {

using Transport = http::FrameTransport;
using Session = http::FrameSession;
using http::RequestFrame;

// The references and pointers must outlive the service.
struct ServiceParts {
  std::vector<broker::Broker*> brokers;  // by Raft group; not empty
  Executor& executor;                    // for timers and group coordination
  Random& random;
  Logger log;
  Settings settings{};
  std::function<std::size_t(std::string_view tenant)> group_of{};  // needed with several groups
  api::Authenticator authenticator{};                              // if empty, no login is needed
  bool user_names_tenant = false;  // a SASL user that is a UUID acts like x-queen-tenant
  const crypto::PayloadCipher* cipher = nullptr;
  std::shared_ptr<ResponseBudget> responses = std::make_shared<ResponseBudget>();
  std::uint64_t request_bytes_max = 64 << 20;  // also after decompression
  FairPool* parsers = nullptr;                 // decodes large requests, if set
  std::shared_ptr<api::AccessRules> rules = std::make_shared<api::AccessRules>();  // of all ports
};

// Thread-safe. Stop the brokers and all executors before destroying it, and destroy the brokers after it.
class Service {
 public:
  virtual ~Service() = default;
  static std::unique_ptr<Service> make(ServiceParts parts);

  // `transport` must live until it is closed or disconnect() is called. The addresses are those of the client
  // and of this node. Requests in flight share the session.
  virtual std::shared_ptr<Session> connect(Transport& transport, Executor& executor, std::string address,
                                           std::string local_address) = 0;
  // Returns metric families in the Prometheus text format.
  virtual std::string metrics_text() const = 0;
};

}  // namespace queen::kafka
