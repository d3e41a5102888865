#include "api/resources.h"

#include "api/route.h"
#include "broker/query/partition_lookup.h"
#include "machine/model/row_lookup.h"
#include "machine/model/system_namespaces.h"

namespace queen::api {
namespace {

// The result borrows from the store.
std::optional<Resource> partition_resource(const store::View& view, std::string_view tenant,
                                           std::optional<Pid> pid, Names group) {
  const store::Queue* queue = pid ? machine::detail::tenants_queue_of(view, tenant, *pid) : nullptr;
  if (queue == nullptr) return std::nullopt;
  return Resource::queue(queue->name, view.partition_name(*pid), group);
}

const store::SharedStore& rows_of(const Request& request) {
  return request.broker().queries().state().rows();
}

}  // namespace

void require_partition(Decision& decision, const Request& request, Action action,
                       std::string_view partition_id, Names group) {
  require_partition(decision, request, action, parse_pid(partition_id), partition_id, group);
}

void require_partition(Decision& decision, const Request& request, Action action, std::optional<Pid> pid,
                       std::string_view sent, Names group) {
  if (decision.refusal()) return;
  const auto view = rows_of(request).read();
  decision.require_by_id(action, partition_resource(view, request.tenant, pid, group), "partitionId", sent);
}

std::optional<RequestError> authorize_partition(const Request& request, Action action,
                                                std::string_view partition_id, Names group) {
  return request.authorize([&](Decision& decision) {
    const auto pid = broker::find_partition(rows_of(request), request.tenant, partition_id);
    require_partition(decision, request, action, pid, partition_id, group);
  });
}

void require_registration(Decision& decision, const Request& request, std::string_view queue,
                          std::string_view group) {
  const Resource whole = Resource::queue(queue, Names::every(), group);
  if (decision.refusal() || decision.rights().allows(Action::consume, whole)) return;
  if (machine::detail::group_row(rows_of(request).read(), request.tenant, queue, group) == nullptr)
    decision.require(Action::consume, whole);
}

std::vector<Pid> allowed_claims(const Request& request, std::string_view lease_id) {
  const auth::Rights& rights = request.rights();
  const auto lease = store::LeaseId::parse(lease_id);
  std::vector<Pid> pids;
  if (!lease) return pids;
  const auto view = rows_of(request).read();
  for (auto claim = view->next_claim(*lease, {}); claim;
       claim = view->next_claim(*lease, Pid{claim->pid.value + 1})) {
    const auto held = partition_resource(view, request.tenant, claim->pid, view->group(claim->group)->name);
    if (held && rights.allows(Action::consume, *held)) pids.push_back(claim->pid);
  }
  return pids;
}

void require(Decision& decision, std::span<const broker::PushItem> items) {
  for (const broker::PushItem& item : items)
    decision.require(Action::produce, Resource::messages(item.queue, item.partition));
}

void require(Decision& decision, const Request& request, const machine::AckCommand& ack) {
  std::optional<std::string_view> previous;
  for (const machine::AckItem& item : ack.items)
    if (std::exchange(previous, item.partition_id.view()) != item.partition_id.view())
      require_partition(decision, request, Action::consume, *previous, ack.group);
}

void require(Decision& decision, const machine::KvCommand& kv) {
  using enum machine::KvKind;
  for (const machine::KvOp& op : kv.ops) {
    // The bounds of an increment compare the value, and so can read it.
    if (!op.min.empty() || !op.max.empty()) decision.require(Action::read, Resource::kv(op.ns, op.key));
    if (op.kind == get_many) {
      decision.require(Action::describe, Resource::kv(op.ns, Names::some()));
      for (const std::string& key : op.keys) decision.require(Action::read, Resource::kv(op.ns, key));
    } else if (op.kind == get_prefix) {
      decision.require(Action::read, Resource::kv(op.ns, Names::starting_with(op.prefix)));
    } else if (op.ns == machine::kLocksNamespace) {  // the guard of a lock, whose key ends with a slot
      decision.require(Action::write, Resource::kv(op.ns, op.key.substr(0, op.key.find('#'))));
    } else {
      decision.require(op.kind == get || op.kind == check ? Action::read : Action::write,
                       Resource::kv(op.ns, op.key));
    }
  }
}

// A timer pushes later. A caller that is confined to some keys must not reach every partition that way.
void require(Decision& decision, const machine::TimersCommand& timers) {
  for (const machine::TimerOp& op : timers.ops) {
    decision.require(Action::write, Resource::timers(op.queue, op.key));
    if (op.kind == machine::TimerOp::Kind::schedule &&
        !decision.rights().allows(Action::write, Resource::timers(op.queue, Names::every())))
      decision.require(Action::produce, Resource::messages(op.queue, op.partition));
  }
}

}  // namespace queen::api
