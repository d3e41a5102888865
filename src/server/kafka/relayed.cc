#include "kafka/relayed.h"

#include "placement/relay.h"
#include "wire/binary.h"

namespace queen::kafka {
namespace {

using placement::Relay;

struct RelayedFrame {
  BytesView tenant, credential, actor, address, local_address;
  std::uint64_t memory_bytes_max = 0;
  BytesView frame;
};
BOOST_DESCRIBE_STRUCT(RelayedFrame, (),
                      (tenant, credential, actor, address, local_address, memory_bytes_max, frame))

// No connection of this node pays for relayed requests, so together they get what a single request may have.
class RelayedMemory {
 public:
  RelayedMemory(ServiceState& service, std::uint64_t bytes_max)
      : total_(service.relayed_bytes), bytes_max_(bytes_max) {}
  RelayedMemory(const RelayedMemory&) = delete;
  ~RelayedMemory() { total_ -= own_; }

  bool reserve(std::uint64_t bytes) {
    if (total_.fetch_add(bytes) + bytes > bytes_max_) {
      total_ -= bytes;
      return false;
    }
    own_ += bytes;
    return true;
  }

 private:
  std::atomic<std::uint64_t>& total_;
  const std::uint64_t bytes_max_;
  std::uint64_t own_ = 0;
};

// An empty response closes the client's connection.
Task<std::optional<Bytes>> run_relayed(ServiceState& service, Bytes request, std::stop_token cancelled) {
  Executor& executor = service.parts.executor;
  co_await resume_on(executor);
  RelayedFrame in;
  if (!wire::read_binary(request, in) || !service.contexts.find(0) || !service.contexts.of_tenant(in.tenant))
    co_return std::nullopt;
  RelayedMemory memory(service, in.memory_bytes_max);
  RequestFrame frame{Bytes(in.frame), [&memory](std::uint64_t bytes) { return memory.reserve(bytes); },
                     in.memory_bytes_max};
  const Api* const api = service.api_of(frame);
  if (api == nullptr || api->target != Target::any_node) co_return std::nullopt;

  const auto session = std::make_shared<ClientSession>(
      service, nullptr, executor, Call::Client{"", std::string(in.address), std::string(in.local_address)});
  session->client.relayed = true;
  session->login = {"", false, std::string(in.credential), std::string(in.actor), std::string(in.tenant)};
  const std::stop_callback on_cancel(cancelled,
                                     [session] { session->executor.post([session] { session->close(); }); });
  const auto exchange = std::make_shared<Exchange>(session, *api, std::move(frame));
  Bytes response = co_await exchange->run();
  if (session->client.closed.stop_requested()) response.clear();
  exchange->finish(response.size())();
  co_return response;
}

}  // namespace

Task<Bytes> relay_request(Exchange& exchange) {
  constexpr std::int64_t kRelayedUs = 45 * kSecondUs;  // covers throttling, a read barrier and a command
  ClientSession& session = *exchange.session;
  const ServiceParts& parts = session.service.parts;
  const RelayedFrame out{session.login.tenant,   session.login.credential,     session.login.actor,
                         session.client.address, session.client.local_address, exchange.frame.bytes_max,
                         exchange.frame.bytes};
  Relay::Call call{placement::RelayService::kafka, parts.tenants.group_of(out.tenant), wire::to_binary(out),
                   session.executor.clock().mono_us() + kRelayedUs, session.client.closed};
  auto response = co_await parts.relay->call(std::move(call));
  co_await resume_on(session.executor);
  if (response && !response->body.empty()) co_return std::move(response->body);
  if (!response) exchange.call.warn(response.error().error);
  session.close();
  co_return Bytes();
}

void serve_relayed_requests(ServiceState& service) {
  service.parts.relay->serve(placement::RelayService::kafka, [&service](Relay::Incoming in) {
    start(run_relayed(service, std::move(in.request), in.cancelled),
          [respond = std::move(in.respond)](std::optional<Bytes> response) mutable {
            respond(std::move(response), nullptr);
          });
  });
}

}  // namespace queen::kafka
