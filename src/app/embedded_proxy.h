// Runs the proxy within a node, on a listener of its own or on the broker's.
#pragma once

#include <memory>
#include <string>

#include "app/brokers.h"
#include "proxy/proxy.h"
#include "sink/sink.h"

namespace queen::app {

// Returns the settings of the broker's listener. If the proxy has its own, they share the connection limit.
http::ServerSettings broker_listener_settings(const NodeSettings& settings);

// The methods are called on one thread, in the order of their declaration. Destroy it after the brokers and
// the sink. The references must outlive it.
class EmbeddedProxy {
 public:
  // `settings.proxy` must be set.
  EmbeddedProxy(const NodeSettings& settings, Clock& clock, LogSink& log)
      : settings_(settings), clock_(clock), log_(log, "proxy") {}

  bool replaces_broker() const { return !settings_.proxy->port; }
  // Binds the proxy's own port, if it has one, and serves `starting` on it.
  Status listen(std::shared_ptr<const http::Routes> starting);
  Status start(const Brokers& brokers, disk::Disk& disk, Random& random);
  // Lets the sink run the sinks of tenants. `parts.broker` must be set.
  void connect_sink(sink::SinkParts& parts, Executor& executor);
  // Serves on the proxy's own listener, or else on `broker_listener`.
  void serve(http::Server& broker_listener, std::shared_ptr<const http::Routes> broker_routes);
  std::string metrics_text() const { return proxy_->metrics_text(); }  // thread-safe
  // See http::Server::drain().
  void drain(std::int64_t grace_us, UniqueFunction<void()> drained);
  // Call it before the brokers stop. Idempotent.
  void stop();

 private:
  const NodeSettings& settings_;
  Clock& clock_;
  Logger log_;
  std::unique_ptr<proxy::Proxy> proxy_;
  std::unique_ptr<sink::BrokerPort> sink_rows_port_;
  std::unique_ptr<sink::ControlPlanePort> sink_rows_;
  std::unique_ptr<http::Server> server_;
};

}  // namespace queen::app
