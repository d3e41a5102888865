#include "app/embedded_proxy.h"

#include "broker/proxy_tenant.h"

namespace queen::app {

// The shares are fixed, so that tenants cannot use up the connections of the operator's port.
http::ServerSettings broker_listener_settings(const NodeSettings& settings) {
  http::ServerSettings listener = settings.http;
  if (settings.proxy && settings.proxy->port) listener.connections_max /= 4;
  return listener;
}

Status EmbeddedProxy::listen(std::shared_ptr<const http::Routes> starting) {
  if (replaces_broker()) return {};
  http::ServerSettings listener = settings_.http;
  listener.port = *settings_.proxy->port;
  listener.connections_max -= broker_listener_settings(settings_).connections_max;
  auto server =
      http::Server::listen(std::move(listener), clock_, log_.with_target("http"), std::move(starting));
  if (!server) return Error{server.error().code, "QUEEN_PROXY_PORT: " + server.error().what};
  server_ = std::move(*server);
  return {};
}

Status EmbeddedProxy::start(const Brokers& brokers, disk::Disk& disk, Random& random) {
  const auto broker_of = [&brokers](std::string_view tenant) -> broker::Broker& {
    return brokers.of_tenant(tenant);
  };
  const proxy::SinkSupport sinks{settings_.sink.has_value(), settings_.cipher.get()};
  auto proxy = proxy::Proxy::start(*settings_.proxy, {clock_, random, disk, log_, broker_of, sinks});
  if (!proxy) return std::move(proxy).error();
  proxy_ = std::move(*proxy);
  return {};
}

void EmbeddedProxy::connect_sink(sink::SinkParts& parts, Executor& executor) {
  sink_rows_port_ = parts.broker(std::string(broker::kProxyTenant));
  sink_rows_ = sink::make_kv_control_plane(
      *sink_rows_port_, executor, [this](const std::string& id) { return proxy_->cluster_status(id); });
  parts.control_plane = sink_rows_.get();
  parts.cipher = settings_.cipher.get();
}

void EmbeddedProxy::serve(http::Server& broker_listener, std::shared_ptr<const http::Routes> broker_routes) {
  http::Server& listener = server_ ? *server_ : broker_listener;
  listener.set_routes(proxy_->make_routes(std::move(broker_routes), settings_.security.browser));
  log_.info("listening", {{"port", listener.port()}, {"enforce", settings_.proxy->gateway.enforce}});
}

void EmbeddedProxy::drain(std::int64_t grace_us, UniqueFunction<void()> drained) {
  if (!server_) return drained();
  server_->drain(grace_us, std::move(drained));
}

void EmbeddedProxy::stop() {
  if (proxy_) proxy_->stop();
  if (server_) server_->stop();
}

}  // namespace queen::app
