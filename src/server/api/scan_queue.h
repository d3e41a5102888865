// Lets each tenant run one scan at a time. A read that visits every partition can take a second, and all
// tenants and the metrics endpoint share two threads for such work. A tenant that keeps scanning gets half of
// a core, because its next scan waits as long as the earlier ones have computed.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <string>

#include "base/async/executor.h"
#include "base/mutex.h"
#include "broker/admin_service.h"
#include "http/server.h"

namespace queen::api {

// Responds to an expensive request that is not run because others wait and its client seems to have gone. A
// client that has closed only its sending side looks the same, and does read this.
void shed_request(http::Responder& client);

// A tenant's scans run in their order of arrival. Thread-safe; must be owned by a shared_ptr.
class ScanQueue : public std::enable_shared_from_this<ScanQueue> {
 public:
  static constexpr std::size_t kWaitingMax = 1024;  // per tenant
  // The processor time that a tenant's scans may take without a pause, after it has been idle.
  static constexpr std::int64_t kBurstUs = 2'000'000;

  ScanQueue(broker::AdminService& threads, Executor& timers) : threads_(threads), timers_(timers) {}

  // Sheds the tenant's waiting scans whose client has gone, if there are too many. Returns true if there
  // still are.
  bool is_full(const std::string& tenant);
  // Starts the tenant's next scan. If it is destroyed without being called, so are the scans that wait.
  using EndTurn = UniqueFunction<void()>;
  // Both run `work` on an admin thread. It is destroyed instead if the node stops, or if it is shed because
  // its client has gone and another scan waits. `client` must live as long as `work`; if it is null, `work`
  // is never shed. With post(), the turn ends when `work` returns; with post_turn(), when it calls the
  // EndTurn.
  void post(std::string tenant, http::Responder* client, UniqueFunction<void()> work);
  void post_turn(std::string tenant, http::Responder* client, UniqueFunction<void(EndTurn)> work);

 private:
  struct Scan {
    http::Responder* client;
    UniqueFunction<void(EndTurn)> work;
    bool client_gone() const { return client != nullptr && client->client_gone(); }
  };
  // Owned by the work that is posted for the tenant, so that its scans are destroyed if that never runs.
  using Line = std::deque<Scan>;

  void run_next(std::string tenant, std::shared_ptr<Line> line);
  void charge(const std::string& tenant, std::int64_t cpu_us);
  std::int64_t pause_us(const std::string& tenant) const REQUIRES(mutex_);

  broker::AdminService& threads_;
  Executor& timers_;
  Mutex mutex_;
  std::map<std::string, std::weak_ptr<Line>> lines_ GUARDED_BY(mutex_);
  // By tenant, the time at which its scans so far will have taken half of a core on average.
  std::map<std::string, std::int64_t> paid_at_us_ GUARDED_BY(mutex_);
};

}  // namespace queen::api
