#include "kafka/service.h"

#include "kafka/groups/coordinator.h"
#include "kafka/node_directory.h"
#include "kafka/session.h"

namespace queen::kafka {
namespace {

std::vector<Api> all_apis() {
  std::vector<Api> all;
  for (const auto family :
       {produce_apis, fetch_apis, list_offsets_apis, metadata_apis, membership_apis, offset_apis,
        group_admin_apis, share_apis, share_offset_apis, transaction_apis, producer_admin_apis,
        cluster_admin_apis, topic_apis, config_apis, acl_apis, login_apis})
    std::ranges::copy(family(), std::back_inserter(all));
  std::ranges::sort(all, {}, [](const Api& api) { return api.info.key; });
  return all;
}

class RunningService final : public Service {
 public:
  explicit RunningService(ServiceParts given) : state_{std::move(given), all_apis()} {
    const ServiceParts& parts = state_.parts;
    for (broker::Broker* broker : parts.brokers) {
      Context& context = *state_.contexts.emplace_back(
          new Context{*broker, parts.executor, parts.executor.clock(), parts.random, parts.settings,
                      parts.cipher, parts.responses, *parts.rules, parts.log});
      context.parsers = parts.parsers;
      context.request_bytes_max = parts.request_bytes_max;
      context.nodes = std::make_shared<NodeDirectory>(context);
      context.coordinator = std::make_shared<Coordinator>(context);
      broker->admin().jobs().add("kafka-groups", Runs::on_every_node, parts.executor, Pace::none,
                                 &Coordinator::run, context.coordinator.get());
    }
  }

  std::shared_ptr<Session> connect(Transport& transport, Executor& executor, std::string address,
                                   std::string local_address) override {
    auto session = std::make_shared<ClientSession>(
        state_, transport, executor,
        Call::Client{"", std::move(address), std::move(local_address), ++connections_});
    if (session->needs_login()) session->expect_login();
    return session;
  }

  std::string metrics_text() const override { return state_.metrics.text(); }

 private:
  ServiceState state_;
  std::atomic<std::uint64_t> connections_ = 0;
};

}  // namespace

std::unique_ptr<Service> Service::make(ServiceParts parts) {
  return std::make_unique<RunningService>(std::move(parts));
}

}  // namespace queen::kafka
