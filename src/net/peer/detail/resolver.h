// Resolves the addresses of nodes. Nothing is cached, because a restarted node may have a new IP address.
//
// Each lookup has its own thread. Asio's resolver runs all lookups on one thread and joins it at exit, so the
// slow lookup of a dead node would delay connections to live nodes, and shutdown.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "base/result.h"
#include "config/address.h"
#include "peer/detail/io_thread.h"

namespace queen::peer::detail {

using Endpoints = std::vector<tcp::endpoint>;

// Blocks. Returns at least one endpoint. Errors: unavailable.
Result<Endpoints> resolve_now(const config::Address& address);

// All methods and callbacks run on the thread of the context.
class Resolver {
 public:
  using Callback = std::function<void(const Result<Endpoints>&)>;

  explicit Resolver(asio::io_context& context);
  ~Resolver();
  Resolver(const Resolver&) = delete;
  Resolver& operator=(const Resolver&) = delete;

  // `done` may run before this returns. Callers of the same address share one lookup. If that lookup outlasts
  // many callers, the oldest are never called back, so each needs its own timeout.
  void resolve(const std::string& address, Callback done);

 private:
  // Shared with the lookup threads, which may outlive the resolver.
  struct Mailbox {
    Mutex mutex;
    asio::io_context* context GUARDED_BY(mutex) = nullptr;  // null once the resolver is destroyed
  };
  void start_lookup(const std::string& address, const config::Address& parsed);
  void finish(const std::string& address, const Result<Endpoints>& result);

  const std::shared_ptr<Mailbox> mailbox_ = std::make_shared<Mailbox>();
  std::map<std::string, std::vector<Callback>> lookups_;
};

}  // namespace queen::peer::detail
