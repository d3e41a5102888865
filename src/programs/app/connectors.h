// The parts that run a node's connectors, in the order in which they outlive each other.
#pragma once

#include "app/settings.h"
#include "connector/service/hooks.h"
#include "connector/service/service.h"
#include "postgres/service/databases.h"

namespace queen::app {

struct Connectors {
  // The references outlive it. `plans` is null without the proxy.
  Connectors(const NodeSettings& settings, Clock& clock, Random& random, LogSink& log,
             connector::Plans* plans);
  ~Connectors();

  // Ends the thread of all connectors, and discards their tasks.
  void stop_thread();

  const std::unique_ptr<connector::EventLoop> loop;

  postgres::Network network;
  const std::unique_ptr<postgres::Databases> databases;
  const std::unique_ptr<connector::Engine> postgres_engine;
  const std::unique_ptr<connector::Engine> http_engine;

  connector::Service service;
  const connector::Hooks hooks{service};
};

}  // namespace queen::app
