#include "app/connectors.h"

#include "connector/service/event_loop.h"
#include "postgres/service/engine.h"
#include "webhook/engine.h"

namespace queen::app {

Connectors::Connectors(const NodeSettings& settings, Clock& clock, Random& random, LogSink& log,
                       connector::Plans* plans)
    : loop(std::make_unique<connector::EventLoop>(clock, "queen-pg")),
      network(settings.databases, *loop),
      databases(postgres::make_databases(network)),
      postgres_engine(postgres::make_engine(databases.get(), settings.databases)),
      http_engine(webhook::make_engine(*loop, random, settings.endpoints)),
      service({.executor = *loop,
               .random = random,
               .engines = connector::Engines({postgres_engine.get(), http_engine.get()}),
               .cipher = settings.cipher.get(),
               .plans = plans,
               .log = Logger(log, "postgres"),
               .node = settings.api.node_id}) {}

Connectors::~Connectors() = default;

void Connectors::stop_thread() {
  loop->stop();
}

}  // namespace queen::app
