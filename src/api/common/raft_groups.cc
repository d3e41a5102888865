#include "api/common/raft_groups.h"

#include <mutex>

#include "api/common/query.h"

namespace queen::api {
namespace {

// The route table holds every context while a handler runs.
SharedContext context_of_group(const SharedContext& context, std::size_t group) {
  return group == context->group.number ? context : SharedContext(context->group.all[group]);
}

// A request that waits for the responses of all groups.
struct GroupResponses {
  std::unique_ptr<Reply> reply;
  std::mutex mutex;                       // guards the next two
  std::vector<http::Response> responses;  // by group
  std::size_t waiting = 0;

  void complete(std::size_t group, http::Response response) {
    {
      const std::lock_guard lock(mutex);
      responses[group] = std::move(response);
      if (--waiting > 0) return;
    }
    const auto failed = std::ranges::find_if(responses, [](const auto& one) { return one.status != 200; });
    reply->send(std::move(failed != responses.end() ? *failed : responses.front()));
  }
};

// A change continues when the client leaves, so that the groups stay alike.
class GroupReply final : public Reply {
 public:
  GroupReply(std::shared_ptr<GroupResponses> all, std::size_t group) : all_(std::move(all)), group_(group) {}
  void send(http::Response response) override { all_->complete(group_, std::move(response)); }
  void on_disconnect(UniqueFunction<void()> /*gone*/) override {}
  bool client_gone() const override { return false; }

 private:
  const std::shared_ptr<GroupResponses> all_;  // shared with the replies of the other groups
  const std::size_t group_;
};

}  // namespace

std::size_t group_count(const Context& context) {
  return std::max<std::size_t>(context.group.all.size(), 1);
}

SharedContext context_of_tenant(const SharedContext& context, std::string_view tenant) {
  return group_count(*context) == 1 ? context : context_of_group(context, context->group.group_of(tenant));
}

void run_in_every_group(const SharedContext& context, Inbound inbound, RouteHandler handler) {
  const std::size_t count = group_count(*context);
  if (count == 1) return handler(context, std::move(inbound));
  const auto all = std::make_shared<GroupResponses>();
  all->reply = std::move(inbound.reply);
  all->responses.resize(count);
  all->waiting = count;
  for (std::size_t group = 0; group < count; ++group)
    handler(context_of_group(context, group),
            {inbound.request, inbound.tenant, std::make_unique<GroupReply>(all, group)});
}

void run_in_named_group(const SharedContext& context, Inbound inbound, RouteHandler handler) {
  Query query([&request = inbound.request](std::string_view name) { return request.query_value(name); });
  const auto group = static_cast<std::size_t>(query.integer("group").value_or(0));
  if (group >= group_count(*context))
    query.fail("group", fmt::format("from 0 to {}", group_count(*context) - 1));
  if (!query.error().empty()) return inbound.reply->send(query_error_response(query.error()));
  handler(context_of_group(context, group), std::move(inbound));
}

}  // namespace queen::api
