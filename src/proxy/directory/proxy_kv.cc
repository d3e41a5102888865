#include "proxy/directory/proxy_kv.h"

#include "base/time_units.h"
#include "broker/broker.h"
#include "broker/proxy_tenant.h"

namespace queen::proxy {
namespace {

constexpr std::int64_t kKvCommandTimeoutUs = 5 * kSecondUs;  // enough for an election

class BrokerKv final : public ProxyKv {
 public:
  explicit BrokerKv(Context& context) : context_(context), broker_(context.broker_of(tenant_)) {}

  Task<broker::RequestResult<machine::KvOutcome>> run(std::vector<machine::KvOp> ops) override {
    machine::Command command;
    command.body = machine::KvCommand{std::move(ops)};
    auto outcome = co_await submit(std::move(command));
    if (!outcome) co_return tl::unexpected(std::move(outcome).error());
    if (auto* kv = std::get_if<machine::KvOutcome>(&outcome->body)) co_return std::move(*kv);
    co_return tl::unexpected(broker::RequestError{outcome->code, outcome->error});
  }

  Task<broker::RequestResult<void>> barrier() override {
    if (broker_.cluster() == nullptr) co_return broker::RequestResult<void>();
    machine::Command command;
    command.body = machine::BarrierCommand{};
    auto outcome = co_await submit(std::move(command));
    if (!outcome) co_return tl::unexpected(std::move(outcome).error());
    co_return broker::RequestResult<void>();
  }

  broker::KvListPage list(const broker::KvListQuery& query) override {
    return broker::KvReads(broker_.queries().state()).list(tenant_, query, 0);
  }

 private:
  using Submitted = broker::RequestResult<machine::Outcome>;

  Task<Submitted> submit(machine::Command command) {
    command.tenant = tenant_;
    command.request_id = make_uuid_v7(context_.clock.wall_us(), context_.random);
    command.deadline_mono_us = context_.clock.mono_us() + kKvCommandTimeoutUs;
    co_return co_await callback_result<Submitted>(
        context_.executor, [&](UniqueFunction<void(Submitted)> done) {
          broker_.writes().submit(std::move(command), std::move(done));
        });
  }

  const std::string tenant_{broker::kProxyTenant};
  Context& context_;
  broker::Broker& broker_;
};

}  // namespace

std::unique_ptr<ProxyKv> make_proxy_kv(Context& context) {
  return std::make_unique<BrokerKv>(context);
}

}  // namespace queen::proxy
