// The broker as the sink's port: no call runs on a thread of the sink.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "broker/broker.h"
#include "sink/broker_port.h"

namespace queen::sink {

// Runs a fetch on a thread that may block on the disk, and ends before the broker does. Thread-safe.
using FetchThreads = std::function<void(UniqueFunction<void()>)>;

// Calls of one tenant. `broker` outlives every answer that the port owes; the port itself may go before, and
// `clock` and `random` with it. `random` is used on the caller's threads. KV batches go straight to the state
// machine, past the tenant's rate limit.
std::unique_ptr<BrokerPort> make_broker_port(broker::Broker& broker, std::string tenant, Clock& clock,
                                             Random& random, FetchThreads fetch_threads);

// A refusal of the broker as the status that a client of the public route would get (api-messaging.md 1.4).
CallError call_error_of(const broker::RequestError& refusal);

// A copy of what the lake takes of `messages`: their buffers hold whole appends with all their frames.
RecordList records_of(const broker::Messages& messages);

}  // namespace queen::sink
