// Does what one version of a connector's row asks for, and tries again after each error, until it is stopped.
#pragma once

#include <stop_token>

#include "postgres/service/service.h"

namespace queen::postgres {

// Use it only on the service's executor.
class Runner {
 public:
  struct Assignment {
    std::string tenant;
    StoredConnector connector;
    Standing standing = Standing::runs;
    Status earlier = {};  // of the runner that this one replaces, whose counts it continues
  };
  // The references outlive run().
  Runner(const Service::Parts& parts, qlog::CompressorPool& compressors, broker::Broker& broker,
         Assignment assignment);

  // Ends soon after stop(), and not before.
  Task<void> run();
  void stop() { stop_.request_stop(); }
  bool stopping() const { return stop_.stop_requested(); }

  // Returns whether it still has the right assignment, if the connector's row now has this version.
  bool is_current(std::uint64_t version) const;
  const Status& status() const { return status_; }
  ConnectorReport report() const;

 private:
  Task<void> keep_trying();
  Task<Done> attempt();
  Task<Done> drop_and_forget(const Document& document);
  Task<void> look_at_slot();
  Task<ConnectorResult<std::optional<Document>>> current_document();
  Databases::Target target(const Document& document) const;

  const Service::Parts& parts_;
  const StoredConnector connector_;
  const Standing standing_;
  Status status_;
  std::stop_source stop_;
  Context context_;
};

// Returns the status of a connector that has not yet begun to do what `standing` says.
Status first_status(Standing standing, std::int64_t since_us);

}  // namespace queen::postgres
