// The connections between the connectors and a simulated database.
#pragma once

#include "base/async/task.h"
#include "postgres/model/error.h"
#include "sim/runtime/node.h"

namespace queen::sim::pg {

struct LinkFaults {
  std::int64_t delay_us_max = kMsUs;  // of a request, and of a response
  std::uint64_t slow_permille = 0;    // of them take up to `slow_us_max`
  std::int64_t slow_us_max = 0;
  std::uint64_t lost_permille = 0;  // of them end the connection instead of arriving
};

class Link;

// The machine of a database.
class Host {
 public:
  Host(std::uint64_t seed, std::string_view name) : rng(seed, name) {}

  std::shared_ptr<Link> new_link(SimNode& node, Executor& executor);
  // Ends all connections, and refuses new ones until end_outage() has been called as often.
  void begin_outage();
  void end_outage() { --outages_; }
  bool is_down() const { return outages_ > 0; }

  Rng rng;
  LinkFaults faults;

 private:
  std::vector<std::weak_ptr<Link>> links_;
  int outages_ = 0;
};

// One session's connection. A session calls travel(), works on the model directly, and calls travel() again.
// So a request can be lost, and so can the response to one that has taken effect.
//
// A link may outlive its node's process and executor. It is then broken, and uses neither.
class Link {
 public:
  Link(Host& host, SimNode& node, Executor& executor)
      : host_(host), node_(node), alive_(node.alive()), ended_(executor), woken_(executor) {}

  bool is_broken() const { return is_cut_ || !*alive_ || node_.powered_off(); }
  void cut();
  // Ends a call of await_news().
  void wake();

  // These return false if the link is broken when they end.
  Task<bool> travel();
  Task<bool> sleep(std::int64_t us);
  Task<bool> await_news(std::int64_t us);

  SimNode& node() const { return node_; }

 private:
  Host& host_;
  SimNode& node_;
  const std::shared_ptr<const bool> alive_;
  Signal ended_, woken_;
  bool is_cut_ = false;
};

inline postgres::ConnectorError connection_lost() {
  return {.code = postgres::Code::connection, .message = "the connection was lost"};
}

}  // namespace queen::sim::pg
