// One run of an HTTP delivery. delivery.cc has the rules.
#pragma once

#include "connector/model/context.h"
#include "webhook/endpoint.h"

namespace queen::webhook {

// Since the connector began to run on this node.
struct Figures {
  std::uint64_t requests = 0, failed_requests = 0, dead_letters = 0;
};
BOOST_DESCRIBE_STRUCT(Figures, (), (requests, failed_requests, dead_letters))

struct DeliveryParts {
  connector::Context& context;
  connector::EventLoop& loop;  // the context's executor
  const Document& document;
  const Settings& settings;
  connector::Reach reach;
  Figures& figures;
};

// Delivers until a stop, or an error of the broker. An endpoint that fails is only reported. The arguments
// are borrowed until the task ends.
Task<connector::RunResult<void>> deliver(const DeliveryParts& parts, const std::string& secret);

}  // namespace queen::webhook
