#include "proxy/usage/usage_store.h"

#include "broker/broker.h"
#include "broker/proxy_tenant.h"
#include "broker/query/state/kv_reads.h"
#include "proxy/context.h"
#include "proxy/usage/usage_rows.h"

namespace queen::proxy {
namespace {

class KvUsageStore final : public UsageStore {
 public:
  explicit KvUsageStore(Context& context) : context_(context) {}

  Task<Status> write(std::vector<machine::KvOp> ops) override {
    auto outcome = co_await context_.store->kv(std::move(ops));
    if (!outcome) co_return std::move(outcome).error();
    co_return Status();
  }

  Page read(const std::string& prefix, const std::string& after) const override {
    const broker::KvReads reads(context_.broker_of(broker::kProxyTenant).queries().state());
    const broker::KvListQuery query{std::string(kUsageNamespace), prefix, after, kPageRows};
    Page page;
    for (auto& listed : reads.list(std::string(broker::kProxyTenant), query, context_.clock.wall_us()).rows)
      page.emplace_back(std::move(listed.key), std::move(listed.row.value));
    return page;
  }

  bool is_deleted(std::string_view cluster_id) const override {
    return context_.directory().revision() != 0 && !context_.directory().account(cluster_id);
  }

  bool has_key(std::string_view key_id) const override { return context_.directory().key(key_id) != nullptr; }

 private:
  Context& context_;
};

}  // namespace

std::unique_ptr<UsageStore> make_usage_store(Context& context) {
  return std::make_unique<KvUsageStore>(context);
}

}  // namespace queen::proxy
