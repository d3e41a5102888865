#include "app/node.h"

#include <fmt/format.h>

#include <algorithm>

#include "advice/health_warnings.h"
#include "advice/routes.h"
#include "app/start_log.h"
#include "base/async/pool.h"
#include "base/metrics_page.h"
#include "base/mutex.h"
#include "broker/settings.h"
#include "catalog/catalog.h"
#include "connector/service/routes.h"
#include "dashboard/dashboard.h"
#include "lake_history/history_reader.h"
#include "ops/ops.h"
#include "ops/recovery_routes.h"
#include "query/state/encryption_keys.h"
#include "s3/directory.h"
#include "s3/object_store.h"
#include "s3/request_limiter.h"
#include "schema/registry.h"
#include "sink/broker_adapter.h"
#include "sink/directory_binding.h"
#include "sink_runtime/io/yielding_lane.h"

namespace queen::app {
namespace {

// A one-shot event with a timed wait.
class Event {
 public:
  void set() {
    MutexLock lock(mutex_);
    set_ = true;
    changed_.notify_all();
  }
  bool wait_for_us(std::int64_t us) {
    MutexLock lock(mutex_);
    while (!set_ && us > 0) us = changed_.wait_for(mutex_, us);
    return set_;
  }

 private:
  Mutex mutex_;
  ConditionVariable changed_;
  bool set_ GUARDED_BY(mutex_) = false;
};

constexpr std::int64_t kHttpDrainUs = 60'000'000;  // the maximum request deadline
constexpr std::int64_t kResignUs = 4'000'000;      // Cluster::resign() takes at most 3 s
constexpr std::int64_t kHandOverUs = 15'000'000;
constexpr std::int64_t kStopConnectorsUs = 3'000'000;
// The grace period before a restart. It is short because the broker has stopped, so nothing can complete.
constexpr std::int64_t kRestartGraceUs = 500'000;
constexpr std::int64_t kSinkRegistrationWaitUs = 5'000'000;

void warn_of_missing_key(const broker::Replicas& replicas, const crypto::PayloadCipher* cipher, Logger& log) {
  for (const auto& one : replicas.all()) {
    if (!one) continue;
    if (const auto error = query::EncryptionKeys(cipher, one->queries().state()).missing())
      return log.warn("encryption_key_missing", {{"reason", error->error}});
  }
}

}  // namespace

Node::Node(NodeSettings settings, Clock& clock, Random& random, LogSink& log)
    : settings_(std::move(settings)),
      clock_(clock),
      random_(random),
      log_sink_(log),
      boot_(log, "boot"),
      shutdown_(log, "shutdown"),
      descriptors_(clock, settings_.descriptors_max),
      disk_(disk::make_posix_disk(settings_.sync_delay_us)) {}

Node::~Node() {
  if (heap_executor_) heap_executor_->stop();
  brokers_.stop_history_service();
  security_.stop();
  if (proxy_) proxy_->stop();
  if (proxy_server_) proxy_server_->stop();
  if (server_) server_->stop();
  if (kafka_.server) kafka_.server->stop();
  if (kafka_.executor) kafka_.executor->stop();
  if (connectors_) connectors_->stop_thread();
}

Status Node::start(std::function<void()> request_stop) {
  request_stop_ = std::move(request_stop);
  for (const std::string& port : settings_.api.open_ports)
    boot_.warn("no_authentication",
               {{"reason", port}, {"remedy", advice::remedy_for_warning("no_authentication")}});
  if (auto status = listen(); !status) return status;
  if (auto status = listen_for_kafka(); !status) return status;
  if (auto status = brokers_.listen(); !status) return status;
  if (auto status = claim_lake_directory(); !status) return status;
  if (auto status = open_brokers(); !status) return status;
  if (auto status = bind_lake_directory(); !status) return status;
  security_.discover_provider(brokers_.first().admin().jobs());
  if (auto status = start_proxy(); !status) return status;
  start_sink();
  start_backups();
  start_connectors();
  serve();
  brokers_.start(
      [this] { request_restart(Restart::by_supervisor, "the process exits to release a replica"); });
  return {};
}

// Only the first request counts. A second signal would outlast a restart in place, and stop the new boot.
void Node::request_restart(Restart how, std::string_view why) {
  Restart none = Restart::none;
  if (!restart_.compare_exchange_strong(none, how)) return;
  shutdown_.warn(why);
  request_stop_();
}

// Opens the port before recovery, so that clients get 503 "starting" during log replay.
Status Node::listen() {
  const auto starting = ops::starting_routes([this] { return progress_.load(); });
  const bool has_proxy_port = settings_.proxy && settings_.proxy->port;
  if (settings_.kafka) settings_.http.connections_max /= 2;  // its listener gets as many
  http::ServerSettings listener = settings_.http;
  // The shares are fixed, so that tenants cannot use up the connections of the operator's port.
  if (has_proxy_port) listener.connections_max /= 4;
  listener.has_logins = settings_.security.jwt || !serves_broker_routes();
  auto server = http::Server::listen(listener, clock_, Logger(log_sink_, "http"), starting);
  if (!server) return std::move(server).error();
  server_ = std::move(*server);
  if (!has_proxy_port) return {};

  listener.port = *settings_.proxy->port;
  listener.has_logins = true;
  listener.connections_max = settings_.http.connections_max - listener.connections_max;
  server = server_->listen_beside(listener, Logger(log_sink_, "http"), starting);
  if (!server) return Error{server.error().code, "QUEEN_PROXY_PORT: " + server.error().what};
  proxy_server_ = std::move(*server);
  return {};
}

Status Node::open_brokers() {
  if (auto& raft = settings_.broker.raft) {
    raft->on_snapshot_staged = [this] {
      if (settings_.joins)
        return request_restart(Restart::in_place, "the process restarts to load a received snapshot");
      request_restart(Restart::by_supervisor, "the process exits to load a received snapshot");
    };
    raft->on_history_changed = [this] {
      request_restart(Restart::in_place, "the process restarts to follow a recovery");
    };
  }
  settings_.broker.metrics.process = &process_;
  settings_.broker.pacer = &pacer_;
  return brokers_.open([this](double share) { progress_ = share; });
}

Status Node::claim_lake_directory() {
  if (!settings_.sink || !settings_.sink->environment || !settings_.sink->environment->is_directory())
    return {};
  auto lock = s3::claim_directory(*disk_, settings_.sink->environment->bucket);
  if (!lock) return Error{lock.error().code, "--lake (QUEEN_LAKE_DIR): " + lock.error().what};
  lake_lock_ = *std::move(lock);
  return {};
}

Status Node::bind_lake_directory() {
  if (!lake_lock_) return {};
  const std::string tenant(kDefaultTenant);
  broker::Broker& owner = *brokers_.replicas().of_tenant(tenant);
  const auto port = sink::make_broker_port(owner, tenant, clock_, random_, nullptr);
  const Status bound = sink::bind_directory(*settings_.sink->environment, tenant, owner.queries().state(),
                                            *port, *disk_, random_);
  if (!bound) return Error{bound.error().code, "--lake (QUEEN_LAKE_DIR): " + bound.error().what};
  return {};
}

Status Node::start_proxy() {
  if (!settings_.proxy) return {};
  const proxy::SinkSupport sinks{settings_.sink.has_value(), settings_.cipher.get()};
  auto proxy = proxy::Proxy::start(
      *settings_.proxy, {clock_, random_, *disk_, Logger(log_sink_, "proxy"), brokers_.replicas(), sinks,
                         security_.provider(), settings_.api.rules, brokers_.relay()});
  if (!proxy) return std::move(proxy).error();
  proxy_ = std::move(*proxy);
  return {};
}

void Node::add_sink_clients(sink::SinkParts& parts, const Logger& log) {
  const auto cap = std::make_shared<s3::RequestLimiter>(s3::kNodeRequestsMax);
  parts.store = [this, log, cap](s3::ClientSettings client) {
    client.ca_file = settings_.ca_file;
    client.node_limiter = cap;
    if (client.is_directory()) return s3::make_directory_store(std::move(client), *disk_);
    return s3::make_s3_client(std::move(client), clock_, random_, log);
  };
  parts.registry = [this, cap](const sink::UnitSettings& unit) {
    s3::HttpSettings http = sink::registry_client_settings(unit);
    http.ca_file = settings_.ca_file;
    http.node_limiter = cap;
    return schema::make_registry(unit.registry.url, s3::make_http_client(std::move(http)));
  };
  // With its own limiter, so that requests that hang take no slot from an upload.
  parts.glue =
      [this, limiter = std::make_shared<s3::RequestLimiter>(s3::kNodeRequestsMax)](s3::HttpSettings client) {
        client.ca_file = settings_.ca_file;
        client.node_limiter = limiter;
        return s3::make_http_client(std::move(client));
      };
}

void Node::start_sink() {
  if (!settings_.sink) return;
  const sink::NodeSettings& node = settings_.sink->node;
  Logger log(log_sink_, "queen-s3");
  sink_thread_ = std::make_unique<ThreadExecutor>("queen-s3", clock_);
  sink_executor_ = std::make_unique<sink::YieldingLane>(*sink_thread_);
  sink::SinkParts parts;
  parts.urgent = sink_thread_.get();
  parts.pacer = &pacer_;
  parts.job = &brokers_.first().admin().jobs().list("lake-maintenance", *sink_executor_);
  for (int i = 0; i < node.threads; ++i) {
    builders_.push_back(std::make_unique<ThreadExecutor>(fmt::format("queen-s3-b{}", i), clock_));
    builders_.back()->post([] { run_in_background(); });
    parts.builders.push_back(builders_.back().get());
  }
  // The sink has its own readers so that decompressing a backlog does not delay pops. The pool is small
  // because each thread's malloc arena retains its peak size.
  sink_readers_ = std::make_unique<ThreadPool>("queen-feed", node.threads);
  const auto feed = [this](UniqueFunction<void()> fetch) {
    sink_readers_->post([fetch = std::move(fetch)]() mutable {
      run_in_background();
      fetch();
    });
  };
  lake_executor_ = std::make_unique<ThreadExecutor>("queen-lake", clock_);
  sink_replicas_.emplace(sink::ServedReplicas::Parts{settings_.groups.tenants, *sink_executor_,
                                                     *lake_executor_, random_, feed, settings_.cipher.get()});
  parts.broker = [this](const std::string& tenant) { return sink_replicas_->port(tenant); };
  parts.duty = [this](const std::string& tenant) { return sink_replicas_->duty(tenant); };
  add_sink_clients(parts, log);
  const auto registered = std::make_shared<Event>();  // the sink may call back after the wait has ended
  parts.on_registered = [registered] { registered->set(); };
  if (proxy_) {
    sink_rows_port_ = sink::make_broker_port(*brokers_.replicas().of_tenant(broker::kProxyTenant),
                                             std::string(broker::kProxyTenant), clock_, random_, feed);
    sink_rows_ =
        sink::make_kv_control_plane(*sink_rows_port_, *sink_executor_,
                                    [this](const std::string& id) { return proxy_->workspace_status(id); });
    parts.control_plane = sink_rows_.get();
    parts.cipher = settings_.cipher.get();
  }
  sink_ = sink::make_sink(*settings_.sink, std::move(parts), *sink_executor_, random_, log,
                          std::string(kVersion));
  lake_reader_ =
      sink::make_lake_reader(*sink_, *lake_executor_, node.read_cache_bytes,
                             [this](const std::string& tenant) { return sink_replicas_->account(tenant); });
  sink_->start();
  // The sink's rows must precede every client write in the log, or a crash could keep a queue and lose them.
  // So this service comes before those that take requests.
  brokers_.add_service([this, registered](std::size_t group, broker::Broker& replica, Executor*) {
    auto attached = sink_replicas_->attach(group, replica, *sink_, *lake_reader_);
    if (settings_.sink->environment && group == settings_.groups.tenants.group_of(kDefaultTenant))
      registered->wait_for_us(kSinkRegistrationWaitUs);
    return attached;
  });
}

void Node::start_backups() {
  backups_ = std::make_unique<broker::Backups>(broker::Backups::Parts{
      settings_.groups.tenants, settings_.broker.directory, *disk_, random_, settings_.backup_idle_us,
      Logger(log_sink_, "backup"), std::make_unique<ThreadExecutor>("queen-backup", clock_)});
  settings_.api.backups = backups_.get();
  brokers_.add_service([this](std::size_t group, broker::Broker& replica, Executor*) {
    return backups_->attach(group, *replica.admin().snapshots());
  });
}

// After the sink, whose rows must precede the messages of a source in the log.
void Node::start_connectors() {
  connectors_.emplace(settings_, clock_, random_, log_sink_, proxy_ ? &proxy_->connector_plans() : nullptr);
  brokers_.add_service([this](std::size_t, broker::Broker& replica, Executor*) {
    return connectors_->service.attach(replica);
  });
}

// Runs on a dedicated thread because a trim takes time proportional to the heap size.
Task<void> Node::watch_heap(Job& job) {
  constexpr std::int64_t kNearLimitIntervalUs = 3'000'000;
  // Near the limit the heap cannot grow enough to cause a trim, and writes resume only after one.
  const broker::MemorySettings& memory = settings_.broker.memory;
  while (true) {
    const bool near_limit =
        memory.limit_bytes != 0 && 100.0 * static_cast<double>(resident_anonymous_bytes()) >=
                                       memory.low_pct * static_cast<double>(memory.limit_bytes);
    if (!heap_.tick() && near_limit) trim_heap();
    const std::int64_t rest_us = near_limit ? kNearLimitIntervalUs : HeapTrimmer::kIntervalUs;
    co_await job.rest(rest_us);
  }
}

// Where tenants have API keys, there is no anonymous access.
request::Authenticator Node::authenticator() {
  if (!proxy_ && !security_.verifies_tokens()) return nullptr;
  return [this](std::string credential, auth::Permission permission) {
    const bool is_key = proxy_ && (auth::is_of_proxy(credential) || !security_.verifies_tokens());
    return is_key ? proxy_->admit(std::move(credential), permission)
                  : security_.admit(std::move(credential), permission);
  };
}

// Connections are closed until the node has recovered, so that clients try another.
Status Node::listen_for_kafka() {
  if (!settings_.kafka) return {};
  kafka_.executor = std::make_unique<ThreadExecutor>("queen-kafka", clock_);
  http::ServerSettings listener = settings_.http;
  listener.port = settings_.kafka->port;
  listener.has_logins = settings_.proxy || settings_.security.jwt;
  const auto connect = [this](auto&&... arguments) {
    return kafka_.ready ? kafka_.service->connect(arguments...) : nullptr;
  };
  auto server =
      server_->listen_for_frames(listener, Logger(log_sink_, "kafka"), {"kafka", *kafka_.executor, connect});
  if (!server) return Error{server.error().code, "QUEEN_KAFKA_PORT: " + server.error().what};
  kafka_.server = std::move(*server);
  settings_.kafka->port = kafka_.server->port();
  return {};
}

void Node::serve_kafka() {
  if (!settings_.kafka) return;
  Logger log(log_sink_, "kafka");
  kafka_.service = kafka::Service::make({.executor = *kafka_.executor,
                                         .random = random_,
                                         .log = log,
                                         .settings = *settings_.kafka,
                                         .tenants = settings_.groups.tenants,
                                         .relay = brokers_.relay(),
                                         .authenticator = authenticator(),
                                         .user_names_tenant = settings_.api.tenancy_header,
                                         .cipher = settings_.cipher.get(),
                                         .responses = settings_.api.responses,
                                         .request_bytes_max = settings_.http.body_bytes_max,
                                         .parsers = &parsers_,
                                         .rules = settings_.api.rules});
  brokers_.add_service([this](std::size_t group, broker::Broker& replica,
                              Executor* own) { return kafka_.service->attach(group, replica, *own); },
                       "queen-groups");
  kafka_.ready = true;
}

std::string Node::connection_metrics() const {
  std::vector<std::pair<std::string, http::ConnectionStats>> ports{{"http", server_->connections()}};
  if (proxy_server_) ports.emplace_back("proxy", proxy_server_->connections());
  if (kafka_.server) ports.emplace_back("kafka", kafka_.server->connections());
  using Type = MetricsPage::Type;
  MetricsPage page;
  page.family("queen_connections", Type::Gauge, "Open connections of a listener.");
  for (const auto& [name, stats] : ports) page.sample({{"listener", name}}, stats.open);
  page.family("queen_connections_limit", Type::Gauge, "The most connections that a listener keeps open.");
  for (const auto& [name, stats] : ports) page.sample({{"listener", name}}, stats.limit);
  page.family("queen_connections_shed_total", Type::Counter, "Connections that a full listener has closed.");
  for (const auto& [name, stats] : ports) {
    page.sample({{"listener", name}, {"reason", "dropped"}}, stats.dropped);
    page.sample({{"listener", name}, {"reason", "evicted"}}, stats.evicted);
    page.sample({{"listener", name}, {"reason", "refused"}}, stats.refused);
  }
  return page.text();
}

std::string Node::ephemeral_metrics() const {
  const std::vector<api::SharedContext> contexts = api_->contexts().all();
  std::vector<const ephemeral::Engine*> engines;
  engines.reserve(contexts.size());
  for (const api::SharedContext& context : contexts)
    engines.push_back(context ? &context->ephemeral.engine() : nullptr);
  return ops::ephemeral_metrics(engines, settings_.api.ephemeral.node_bytes_max,
                                settings_.broker.metrics.series_max);
}

void Node::start_api(auth::RouteTable& routes) {
  api::ApiSettings api = settings_.api;
  api.version = kVersion;
  api.port = server_->port();
  api.placement = brokers_.agent();
  api.relay = brokers_.relay();
  api.connectors = &connectors_->hooks;
  const auto& raft = settings_.broker.raft;
  api.founds_alone = raft && !raft->join && raft->peers.size() <= 1;
  if (sink_) api.decoder = catalog::value_decoder(*sink_);
  std::vector<api::Route> table = api::api_routes();
  std::ranges::move(catalog::routes(sink_.get()), std::back_inserter(table));
  std::ranges::move(advice::routes(sink_.get()), std::back_inserter(table));
  std::ranges::move(connector::routes(connectors_->service, settings_.connectors), std::back_inserter(table));
  if (proxy_) table.push_back(proxy::client_token_route());
  api_.emplace(routes, std::move(table),
               api::Api::Parts{settings_.groups.tenants, clock_, random_, parsers_, std::move(api),
                               Logger(log_sink_, "api")});
  brokers_.add_service([this](std::size_t group, broker::Broker& replica,
                              Executor* own) { return api_->attach(group, replica, *own); },
                       "queen-calls");
}

void Node::serve() {
  heap_executor_ = std::make_unique<ThreadExecutor>("queen-heap", clock_);
  Jobs& jobs = brokers_.first().admin().jobs();
  jobs.add("heap-trim", Runs::on_every_node, *heap_executor_, Pace::none, &Node::watch_heap, this);
  auto routes = std::make_shared<auth::RouteTable>();
  start_api(*routes);
  ops::Extensions extensions;
  extensions.s3_status = [this] { return sink_ ? sink_->status_json() : std::string(); };
  extensions.metrics = [this] {
    return ephemeral_metrics() +
           (brokers_.relay()
                ? ops::placement_metrics(*brokers_.agent()->view()) + brokers_.relay()->metrics_text()
                : std::string()) +
           connection_metrics() + connectors_->service.metrics_text(settings_.broker.metrics.series_max) +
           (sink_ ? sink_->metrics_text() + lake_reader_->metrics_text() : std::string()) +
           (proxy_ ? proxy_->metrics_text() : std::string()) +
           (kafka_.service ? kafka_.service->metrics_text() : std::string());
  };
  extensions.warnings = [this](auto& warnings) {
    if (auto text = descriptors_.warning()) warnings.emplace_back("descriptors", std::move(*text));
    if (auto text = security_.jwks_warning()) warnings.emplace_back("jwks", std::move(*text));
    if (auto text = sink_ ? sink_->warning() : std::nullopt) warnings.emplace_back("sink", std::move(*text));
    if (brokers_.has_aside_copies())
      warnings.emplace_back(
          "copy_set_aside",
          "this node keeps a copy that is not in service, and erasures wait for it; queenctl "
          "cluster discard shows what deleting it would lose");
  };
  extensions.placement = brokers_.agent();
  ops::add_routes(*routes, brokers_.replicas(), std::string(kVersion), std::move(extensions));
  ops::add_recovery_routes(*routes, brokers_.history_service(),
                           settings_.transport ? std::string_view(settings_.transport->token) : "",
                           ops::OnProxyPort{!serves_broker_routes()});
  dashboard::add_routes(*routes, security_.provider());
  if (serves_broker_routes())
    security_.protect(*routes, auth::TenantHeader{settings_.api.tenancy_header}, settings_.api.node_name,
                      jobs, api_->node_rights());
  broker_routes_ = std::move(routes);
  serve_kafka();
  http::Server& listener = proxy_server_ ? *proxy_server_ : *server_;
  if (proxy_) {
    listener.set_routes(proxy_->make_routes(broker_routes_, settings_.security.browser));
    Logger(log_sink_, "proxy")
        .info("listening", {{"port", listener.port()}, {"enforce", settings_.proxy->gateway.enforce}});
  }
  if (serves_broker_routes()) server_->set_routes(broker_routes_);
  api_->serve_relayed(
      {*broker_routes_, serves_broker_routes() ? server_.get() : nullptr, proxy_ ? &listener : nullptr});
  warn_of_missing_key(brokers_.replicas(), settings_.cipher.get(), boot_);
  log_addresses(settings_, server_->port(), serves_broker_routes(), boot_);
}

void Node::stop() {
  const std::int64_t signal_at = clock_.mono_us();
  shutdown_.info("stopping");
  brokers_.freeze();
  if (heap_executor_) heap_executor_->stop();
  const auto sink_drained = std::make_shared<Event>();
  if (sink_) sink_->drain([sink_drained] { sink_drained->set(); });
  const bool restart = restart_ != Restart::none;
  stop_connectors(restart ? kRestartGraceUs : kStopConnectorsUs);
  resign();
  hand_over_ephemeral(restart ? kRestartGraceUs : kHandOverUs);
  security_.stop();  // before the drain, which would wait for the requests that wait for the JWKS
  drain_http(restart ? kRestartGraceUs : kHttpDrainUs);
  if (sink_) {
    // The sink finishes within its grace period. Allow five more seconds for a slow machine.
    const std::int64_t grace_us =
        restart ? kRestartGraceUs : settings_.sink->node.shutdown_grace_us + 5'000'000;
    sink_drained->wait_for_us(signal_at + grace_us - clock_.mono_us());
    sink_executor_->stop();
    for (auto& builder : builders_) builder->stop();
    sink_readers_->stop();
  }
  if (placement::Relay* relay = brokers_.relay()) relay->stop();
  brokers_.stop_history_service();
  if (proxy_) proxy_->stop();
  if (proxy_server_) proxy_server_->stop();
  if (kafka_.server) kafka_.server->stop();
  server_->stop();  // stop the handlers before their dependencies
  if (kafka_.executor) kafka_.executor->stop();
  connectors_->stop_thread();
  parser_threads_.stop();
  backups_->stop();
  if (lake_executor_) lake_executor_->stop();  // before the brokers, in whose logs its reads continue
  brokers_.stop();
  sink_.reset();
  shutdown_.info("stopped", {{"ms", (clock_.mono_us() - signal_at) / 1000}});
}

// Frees the slots and leases while this node still leads, so that the next leader can take them at once.
void Node::stop_connectors(std::int64_t grace_us) {
  const auto stopped = std::make_shared<Event>();
  connectors_->service.stop([stopped] { stopped->set(); });
  stopped->wait_for_us(grace_us);
}

// Transfers leadership while requests are still served, so that none fails on another node.
void Node::resign() {
  const auto resigned = std::make_shared<Event>();
  brokers_.resign([resigned] { resigned->set(); });
  resigned->wait_for_us(kResignUs);
}

void Node::hand_over_ephemeral(std::int64_t grace_us) {
  const auto handed_over = std::make_shared<Event>();
  api_->hand_over([handed_over] { handed_over->set(); });
  if (!handed_over->wait_for_us(grace_us))
    shutdown_.warn("ephemeral_hand_over_incomplete", {{"ms", grace_us / 1000}});
}

// Completes long polls immediately, sends outstanding responses and closes the connections.
void Node::drain_http(std::int64_t grace_us) {
  std::vector<std::shared_ptr<Event>> drained;  // a server may call back after the wait has ended
  const std::int64_t deadline_us = clock_.mono_us() + grace_us + 1'000'000;
  for (http::Server* server : {server_.get(), proxy_server_.get(), kafka_.server.get()})
    if (server != nullptr)
      server->drain(grace_us, [event = drained.emplace_back(std::make_shared<Event>())] { event->set(); });
  if (placement::Relay* relay = brokers_.relay())
    relay->drain([event = drained.emplace_back(std::make_shared<Event>())] { event->set(); });
  brokers_.drain();
  api_->release_pops();
  for (const auto& event : drained) event->wait_for_us(deadline_us - clock_.mono_us());
}

}  // namespace queen::app
