// Wires the modules together and starts and stops them in order.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string_view>

#include "app/brokers.h"
#include "app/connectors.h"
#include "app/heap_trimmer.h"
#include "app/process.h"
#include "app/security.h"
#include "app/settings.h"
#include "base/async/executor.h"
#include "base/async/fair_pool.h"
#include "base/clock.h"
#include "base/log.h"
#include "broker/backup/backups.h"
#include "disk/disk.h"
#include "kafka/service.h"
#include "proxy/proxy.h"
#include "query/history/lake_reader.h"
#include "sink/served_replicas.h"
#include "sink/sink.h"

namespace queen::app {

class Node {
 public:
  Node(NodeSettings settings, Clock& clock, Random& random, LogSink& log);
  ~Node();
  // Binds the ports, recovers and starts serving, without waiting for a leader. Any error is fatal.
  // `request_stop` is called once, on any thread, when restart() changes.
  Status start(std::function<void()> request_stop);
  // Whether the node needs a new boot, as it does to load a snapshot of a group that every node has.
  enum class Restart : std::uint8_t { none, by_supervisor, in_place };
  Restart restart() const { return restart_; }
  // Drains requests and stops all modules. Blocks; draining is bounded by the grace periods.
  void stop();

 private:
  Status listen();
  void request_restart(Restart how, std::string_view why);
  Status open_brokers();
  Status claim_lake_directory();
  Status bind_lake_directory();
  Status start_proxy();
  void add_sink_clients(sink::SinkParts& parts, const Logger& log);
  void start_sink();
  void start_backups();
  void start_connectors();
  void serve();
  void start_api(auth::RouteTable& routes);
  std::string ephemeral_metrics() const;
  Status listen_for_kafka();
  void serve_kafka();
  request::Authenticator authenticator();
  std::string connection_metrics() const;
  bool serves_broker_routes() const { return !settings_.proxy || settings_.proxy->port; }
  void stop_connectors(std::int64_t grace_us);
  void resign();
  void hand_over_ephemeral(std::int64_t grace_us);
  void drain_http(std::int64_t grace_us);
  Task<void> watch_heap(Job& job);

  NodeSettings settings_;
  Clock& clock_;
  Random& random_;
  LogSink& log_sink_;
  Logger boot_, shutdown_;
  Pacer pacer_{clock_};  // of all Raft groups and sinks
  std::atomic<double> progress_{0};
  std::atomic<Restart> restart_{Restart::none};
  std::function<void()> request_stop_;
  DescriptorMonitor descriptors_;
  SystemProcessProbe process_;
  HeapTrimmer heap_{resident_anonymous_bytes, trim_heap};
  std::unique_ptr<disk::Disk> disk_;
  std::unique_ptr<disk::FileLock> lake_lock_;  // null unless the lake is a directory
  std::unique_ptr<proxy::Proxy> proxy_;        // destroyed after everything that may hold a tenant's request
  std::unique_ptr<sink::BrokerPort> sink_rows_port_;
  std::unique_ptr<sink::ControlPlanePort> sink_rows_;  // the sinks of the proxy's tenants
  std::unique_ptr<http::Server> proxy_server_;         // null unless the proxy has a port of its own
  std::unique_ptr<Executor> sink_executor_;            // a lane of `sink_thread_`
  std::unique_ptr<ThreadExecutor> sink_thread_, lake_executor_, heap_executor_;
  std::vector<std::unique_ptr<ThreadExecutor>> builders_;  // encode the sink's objects
  std::unique_ptr<broker::Backups> backups_;        // destroyed after the brokers, whose threads call it
  std::unique_ptr<query::LakeReader> lake_reader_;  // likewise
  std::optional<sink::ServedReplicas> sink_replicas_;
  std::optional<Connectors> connectors_;  // destroyed after the brokers, whose threads call it
  Brokers brokers_{settings_, *disk_, clock_, random_, log_sink_};
  std::unique_ptr<ThreadPool> sink_readers_;  // read the log for the sink
  std::unique_ptr<sink::SinkManager> sink_;
  const std::size_t parser_count_ = static_cast<std::size_t>(settings_.http.threads) + 1;
  ThreadPool parser_threads_{"queen-parse", parser_count_};
  FairPool parsers_{parser_threads_, parser_count_, clock_};  // for the large requests of all ports
  Security security_{settings_.security, clock_, log_sink_};
  std::shared_ptr<const auth::RouteTable> broker_routes_;
  std::unique_ptr<http::Server> server_;
  std::optional<api::Api> api_;
  struct Kafka {  // all null unless it is enabled
    std::unique_ptr<ThreadExecutor> executor;
    std::unique_ptr<http::Server> server;
    std::unique_ptr<kafka::Service> service;
    std::atomic<bool> ready = false;  // set after `service`
  } kafka_;
};

// The product version, set by the build.
inline constexpr std::string_view kVersion = QUEEN_VERSION;

}  // namespace queen::app
