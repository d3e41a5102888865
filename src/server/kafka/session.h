// One client's connection: its login, and each request from its frame to its response.
#pragma once

#include <deque>
#include <set>

#include "kafka/metrics.h"
#include "kafka/sasl.h"
#include "kafka/service.h"

namespace queen::kafka {

// The APIs that need no login.
std::vector<Api> login_apis();

// What all sessions share. Thread-safe.
struct ServiceState {
  const ServiceParts parts;
  const std::vector<Api> apis;
  Metrics metrics{apis};
  broker::ByGroup<Context> contexts{parts.tenants};
  std::atomic<std::uint64_t> relayed_bytes = 0;  // reserved by the requests of other nodes

  // Returns the context that lasts as long as the node, for what needs no tenant's data.
  Context& node_context() const { return *contexts.find(0); }
  // Returns null if the frame's API is not supported.
  const Api* api_of(const RequestFrame& frame) const;
};

// As in Kafka, a request starts when the one before it has its response, so that it sees its effects. Only a
// handler that calls allow_next() overlaps with the next request.
class ClientSession final : public Session, public std::enable_shared_from_this<ClientSession> {
 public:
  // `transport` is null for the session of a relayed request.
  ClientSession(ServiceState& state, Transport* transport, Executor& runs_on, Call::Client peer);

  void receive(RequestFrame frame) override;
  bool holds_back() const override { return !running_.empty() && running_.back().holds_back; }
  bool accepts(std::uint32_t bytes) override;
  std::string_view account() const override {
    return login.tenant == kDefaultTenant ? "" : std::string_view(login.tenant);
  }
  void drain() override;
  void disconnect() override;

  struct Login {
    std::string mechanism;          // from SaslHandshake until SaslAuthenticate
    bool bare_token = false;        // after SaslHandshake 0, the next frame is the SASL message itself
    std::string credential, actor;  // the actor is empty before a login
    std::string tenant{kDefaultTenant};
    std::uint64_t request_bytes_max = UINT64_MAX;  // of the proxy
  };
  bool needs_login() const { return service.parts.authenticator && login.actor.empty(); }
  // Closes the connection unless it logs in within 30 s. Call it once, after construction.
  void expect_login();
  // Runs `check` on the executor after `delay_us`, unless the connection closes or this is called again.
  void check_later(std::int64_t delay_us, Executor::Work check);
  // Checks a SASL message. Returns how long the login lasts, in milliseconds, or 0 if it does not end. After
  // an error, the connection closes once the response is written.
  Task<Reply<std::int64_t>> log_in(BytesView message);
  // See Call::Host. Both apply to the request that has started last. The next one never starts inside the
  // call.
  void allow_next();
  void hold_back() { running_.back().holds_back = true; }
  // Closes the connection after a request that cannot have a response.
  void fail(std::string_view reason);
  void close();

  ServiceState& service;
  Executor& executor;
  Call::Client client;
  Login login;

 private:
  // A request that has started.
  struct Slot {
    std::int16_t key = 0;
    bool allows_next = false, holds_back = false;
    Bytes response;
    UniqueFunction<void()> written;  // set once the request has ended
  };

  // Sends the responses that are ready and starts the requests that may start.
  void advance();
  bool may_start(const RequestFrame& frame) const;
  void start_request(RequestFrame frame);
  Task<void> log_in_without_header(RequestFrame frame, Slot& slot);
  Task<Reply<std::int64_t>> check_login(BytesView message);
  Reply<void> accept_login(const SaslLogin& given, const request::Admission& admission);
  void send(Bytes frame, UniqueFunction<void()> written);

  Transport* transport_;  // null once the connection is closed
  std::stop_source closed_;
  request::Deadlines::Timer timer_;
  std::deque<RequestFrame> waiting_;
  std::deque<Slot> running_;
  std::size_t unwritten_ = 0;
  bool advancing_ = false;
};

// One request that has started. Use it on the session's executor, unless Call::Host says otherwise.
class Exchange final : public Call::Host, public std::enable_shared_from_this<Exchange> {
  // Keeps the tenant's replica open, and is declared first so that it outlives the other data members. It is
  // null if this node does not serve the tenant; `call` then has the node's context, and only the handlers of
  // the login are admitted.
  const std::shared_ptr<Context> replica_;

 public:
  Exchange(std::shared_ptr<ClientSession> owner, const Api& api, RequestFrame received);

  // Runs the handler and returns the response, which is empty if there is none.
  Task<Bytes> run();
  // The same, but on another node if that serves the tenant better and clients may send the request anywhere.
  Task<Bytes> run_or_relay();
  // Counts the request, and returns the callback for Transport::send(), which holds the response's memory.
  UniqueFunction<void()> finish(std::size_t response_bytes);

  Task<Reply<void>> admit() override;
  Task<Reply<void>> authorize(auth::Permission permission) override;
  void allow_next() override { session->allow_next(); }
  void hold_back() override { session->hold_back(); }
  UniqueFunction<void()> closer(const char* reason) override;
  Executor& executor() override { return session->executor; }
  void audit_change(const std::string& resource) override;

  const std::shared_ptr<ClientSession> session;
  RequestFrame frame;
  RequestMemory memory{frame.reserve, frame.bytes_max};
  Call call;

 private:
  Task<Reply<request::Admission>> ask(auth::Permission permission);
  Task<Reply<void>> check_node();
  void load_rights();
  void watch_rights(std::stop_source outdated);
  Logger audit_log() const;

  request::Admission admission_;
  bool relayed_ = false;  // the other node admits, counts and audits it
  std::optional<std::stop_callback<UniqueFunction<void()>>> on_close_;
  const std::string actor_;  // only for an audited API
  std::set<std::string> audited_changes_;
  const std::int64_t started_us_;
};

}  // namespace queen::kafka
