// Wires the modules together and starts and stops them in order.
#pragma once

#include <atomic>
#include <functional>
#include <memory>

#include "app/descriptors.h"
#include "app/heap_trimmer.h"
#include "app/process_use.h"
#include "app/settings.h"
#include "base/async/executor.h"
#include "base/clock.h"
#include "base/log.h"
#include "disk/disk.h"
#include "sink/sink.h"

namespace queen::app {

class Node {
 public:
  Node(NodeSettings settings, Clock& clock, Random& random, LogSink& log);
  ~Node();
  // Binds the port, recovers and starts serving. Blocks until ready. Any error is fatal.
  Status start();
  // Drains requests and stops all modules. Blocks; draining is bounded by the grace periods.
  void stop();

 private:
  Status listen();
  Status open_broker();
  void start_sink();
  void serve();
  void drain_http();
  void watch_heap();

  NodeSettings settings_;
  Clock& clock_;
  Random& random_;
  LogSink& log_sink_;
  Logger boot_, shutdown_;
  std::atomic<double> progress_{0};
  DescriptorMonitor descriptors_;
  SystemProcessProbe process_;
  HeapTrimmer heap_{resident_anonymous_bytes, trim_heap};
  std::unique_ptr<disk::Disk> disk_;
  std::unique_ptr<ThreadExecutor> api_timers_, sink_executor_, heap_executor_;
  std::vector<std::unique_ptr<ThreadExecutor>> builders_;  // encode the sink's objects
  std::unique_ptr<broker::Broker> broker_;
  std::unique_ptr<ThreadPool> sink_readers_;  // read the log for the sink
  std::unique_ptr<sink::SinkManager> sink_;
  std::unique_ptr<ThreadPool> parsers_;  // handle large requests
  std::unique_ptr<http::Server> server_;
  std::function<void()> release_ephemeral_;  // completes long polls on ephemeral queues
};

}  // namespace queen::app
