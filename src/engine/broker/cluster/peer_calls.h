// Requests and responses between nodes, for the modules above the broker.
#pragma once

#include <deque>
#include <functional>
#include <map>

#include "base/async/executor.h"
#include "base/mutex.h"
#include "broker/cluster/broker_message.h"

namespace queen::broker {

// Sends requests to other nodes and serves theirs, for ClusterService::call() and serve(). Thread-safe.
class PeerCalls {
 public:
  using Send = std::function<bool(NodeId, BytesView)>;
  // `timers` must outlive this object, and must be stopped before this object is destroyed.
  PeerCalls(Executor& timers, Random& random, Send send)
      : timers_(timers), send_(std::move(send)), last_id_(random.next()) {}

  void call(NodeId to, CallRequest request, std::int64_t deadline_mono_us, Callback<Bytes> done);
  void serve(PeerService service, ClusterService::Handler handler);
  void on_request(NodeId from, const CallRequest& request);
  void on_response(const CallResponse& response);
  // Fails the calls in progress and all later ones.
  void stop();

 private:
  struct Waiting {
    std::int64_t deadline_us = 0;
    Callback<Bytes> done;
  };
  // The responses to one node that the transport did not accept. Their calls have taken effect, so the
  // responses are kept and sent again. The node's further calls are rejected while the backlog is large.
  struct Backlog {
    struct Response {
      Bytes message;
      std::int64_t give_up_us = 0;
    };
    std::deque<Response> responses;  // oldest first
    std::size_t bytes = 0;
  };
  bool is_congested(NodeId to);
  void respond(NodeId to, const CallResponse& response);
  void resend();
  void finish(std::uint64_t id, RequestResult<Bytes> result);
  void expire();
  void fail_before(std::int64_t deadline_us);

  Executor& timers_;
  const Send send_;
  SharedMutex handlers_mutex_;  // held shared while a handler runs
  std::map<PeerService, ClusterService::Handler> handlers_ GUARDED_BY(handlers_mutex_);
  Mutex mutex_;
  std::map<std::uint64_t, Waiting> calls_ GUARDED_BY(mutex_);
  // Call ids start at a random number, so that a response to a call from before a restart matches no call.
  std::uint64_t last_id_ GUARDED_BY(mutex_);
  // The unsent responses to each node. A node without any is removed.
  std::map<NodeId, Backlog> backlogs_ GUARDED_BY(mutex_);
  bool expiry_scheduled_ GUARDED_BY(mutex_) = false,
                         resend_scheduled_ GUARDED_BY(mutex_) = false, stopped_ GUARDED_BY(mutex_) = false;
};

}  // namespace queen::broker
