// Lets each tenant run one scan at a time. A read that visits every partition can take a second, and all
// tenants and the metrics endpoint share two threads for such work.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "api/common/reply.h"

namespace queen::api {

// A tenant's scans start in their order of arrival, each when the one before it has responded. One whose
// client has gone is dropped. Thread-safe; must be owned by a shared_ptr.
class ScanQueue : public std::enable_shared_from_this<ScanQueue> {
 public:
  static constexpr std::size_t kWaitingMax = 1024;  // per tenant; further requests get 429 `overloaded`

  // Runs on the thread that called add() or that sent the previous response, so it must only post the work.
  using Start = UniqueFunction<void(std::unique_ptr<Reply>)>;
  void add(const std::string& tenant, std::unique_ptr<Reply> reply, Start start);

 private:
  class RunningReply;
  struct Scan {
    std::unique_ptr<Reply> reply;
    Start start;
  };

  void run(const std::string& tenant, Scan scan);
  void run_next(const std::string& tenant);
  void drop_waiting(const std::string& tenant);

  std::mutex mutex_;                                 // guards waiting_
  std::map<std::string, std::deque<Scan>> waiting_;  // has an entry for each tenant with a running scan
};

}  // namespace queen::api
