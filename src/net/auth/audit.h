// The audit log: one line for each administrative call, whether it succeeded or not.
#pragma once

#include <memory>
#include <string>

#include "base/clock.h"
#include "base/log.h"
#include "http/server.h"

namespace queen::auth {

// Anybody can cause a 401 or 403 for the actor `anonymous`, so those are limited: kAnonymousBurst at
// once, then one a second. The next such line has the number of lines left out, as `suppressed`.
// Thread-safe; copies share the limit.
class AuditLog {
 public:
  static constexpr int kAnonymousBurst = 1000;

  // `clock` must outlive all copies and filters.
  AuditLog(const Logger& log, Clock& clock);
  // Returns a copy that adds `field` to every line.
  AuditLog with_field(LogField field) const;

  // Returns a filter that logs the tenant, actor, client address, method, path with query, and status at
  // INFO. It never logs a body or a credential. `actor` is `anonymous`, `token:<subject>`, `key:<id>`,
  // `user:<email>` or `control-plane`.
  http::ResponseFilter call(const http::Request& request, std::string_view actor) const;
  // Logs that grants have refused `call`, a route or a Kafka API. A client that retries would flood the log,
  // so these lines are limited like the anonymous ones, for each actor.
  void refusal(std::string_view tenant, std::string_view actor, std::string_view address,
               std::string_view call, std::string_view reason) const;

 private:
  class Limit;
  Logger log_;
  std::shared_ptr<Limit> limit_;
};

}  // namespace queen::auth
