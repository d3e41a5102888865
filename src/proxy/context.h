// What the parts of the proxy share.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "auth/audit.h"
#include "base/async/task.h"
#include "base/ids.h"
#include "base/log.h"
#include "http/server.h"
#include "proxy/directory/store.h"
#include "proxy/settings.h"

namespace queen::broker {
class Broker;
}

namespace queen::proxy {

// Who sent a request that runs on the executor. Each kind has its own limit on running handlers.
enum class Sender : std::uint8_t { control_plane, user, stranger };

// Outlives every request and every task on the executor.
struct Context {
  const Settings settings;
  Executor& executor;  // runs all coroutines of the proxy; never a data-plane request
  Clock& clock;
  Random& random;
  Logger log;
  std::function<broker::Broker&(std::string_view tenant)> broker_of;
  std::shared_ptr<const http::Routes> broker_routes;  // the broker's API; its guard is not consulted
  std::unique_ptr<DirectoryStore> store{};
  // Handlers that on_executor() has started and that have not responded. Wait for 0 before stopping the
  // executor.
  std::atomic<int> handlers_running{0};
  std::array<std::atomic<int>, 3> handlers_of_sender{};  // the same, indexed by Sender
  std::atomic<bool> seeded{false};                       // set by seed_directory()
  const auth::AuditLog audit{log, clock};

  const Directory& directory() const { return store->directory(); }
  std::string new_id() const { return make_uuid_v7(clock.wall_us(), random).str(); }
};

// Returns `{"error":text,"code":code}`. A 503 has `Retry-After`.
http::Response error_response(int status, std::string_view code, std::string_view text);

// Returns 503 `unavailable`.
http::Response unavailable_response(const Error& error);

// Calls a route of the broker for a broker tenant. `target` is the path and the query.
Task<http::Response> call_broker(Context& context, std::string tenant, http::Method method,
                                 std::string target, std::string body = {});

// Returns a handler that runs `handle` on the executor, or responds 503 if too many of this kind of sender
// are running.
using TaskHandler = std::function<Task<http::Response>(http::Request)>;
http::Handler on_executor(Context& context, Sender sender, TaskHandler handle);

}  // namespace queen::proxy
