#include "api/resources.h"

#include "api/route.h"
#include "base/message_content.h"
#include "machine/model/queue_labels.h"
#include "machine/model/row_lookup.h"
#include "machine/model/system_namespaces.h"
#include "machine/model/topic.h"
#include "query/partition_lookup.h"
#include "request/derived_labels.h"
#include "request/key_names.h"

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

// Decides on the acks of one request. An ack that names a lease and no group acts on the group of that lease,
// and listings show lease ids. So it needs the group that the planner will find, and not the one it names.
class AckCheck {
 public:
  AckCheck(Decision& decision, const Request& request) : decision_(decision), request_(request) {}

  void require(std::optional<Pid> pid, std::string_view sent, std::string_view group,
               std::string_view lease_id) {
    if (decision_.refusal()) return;
    const auto view = rows_of(request_).read();
    std::optional<Resource> cursor = partition_resource(view, request_.tenant, pid, group);

    const auto lease = store::LeaseId::parse(lease_id);
    if (cursor && lease && group == machine::kQueueMode) {
      if (const store::Group* holder =
              machine::detail::group_knowing_lease(view, *pid, *lease, cursors_left_))
        cursor->group = holder->name.view();
      else if (cursors_left_ == 0)
        cursor->group = Names::every();
      else
        decision_.note_unknown_id();
    }
    decision_.require_by_id(Action::consume, cursor, "partitionId", sent);
  }

 private:
  Decision& decision_;
  const Request& request_;
  std::size_t cursors_left_ = 65'536;  // for the leases that have ended
};

// Decides on the messages of one request. To the consumers of a keyed topic, a key says whose message it is.
// So a message there needs the partition of its key too, as it does on the Kafka port. So does one for a
// queue that is not declared as a topic yet, because its messages and timers stay when it becomes keyed.
class MessageCheck {
 public:
  MessageCheck(Decision& decision, const Request& request) : decision_(decision), request_(request) {}

  // `queue` must outlive the check.
  void require(std::string_view queue, std::string_view partition, BytesView payload) {
    decision_.require(Action::produce, Resource::messages(queue, partition));
    const std::optional<BytesView> key = MessageContent::of(payload).key;
    if (!key || decision_.refusal() || !limits_keys(queue)) return;

    name_.clear();
    request::KeyNames(rows_of(request_), request_.tenant, queue).append(name_, *key);
    decision_.require(Action::produce, Resource::messages(queue, name_));
  }

 private:
  bool limits_keys(std::string_view queue) {
    if (std::exchange(queue_, queue) == queue) return limits_keys_;
    const bool has_every_partition = decision_.rights().allows(Action::produce, Resource::messages(queue));
    limits_keys_ = !has_every_partition && may_be_keyed(queue);
    return limits_keys_;
  }
  bool may_be_keyed(std::string_view queue) const {
    const auto topic = machine::find_topic(rows_of(request_).read(), request_.tenant, queue);
    return topic && topic->declared ? topic->keyed : machine::is_topic_name(queue);
  }

  Decision& decision_;
  const Request& request_;
  std::string_view queue_;  // of the last message that had a key
  bool limits_keys_ = false;
  Bytes name_;
};

}  // namespace

void require_partition(Decision& decision, const Request& request, Action action, std::optional<Pid> pid,
                       std::string_view sent, Names group) {
  if (decision.refusal()) return;
  const auto view = rows_of(request).read();
  decision.require_by_id(action, partition_resource(view, request.tenant, pid, group), "partitionId", sent);
}

std::optional<RequestError> authorize_partition(const Request& request, Action action,
                                                std::string_view partition_id, Names group) {
  return request.authorize([&](Decision& decision) {
    const auto pid = query::find_partition(rows_of(request), request.tenant, partition_id);
    require_partition(decision, request, action, pid, partition_id, group);
  });
}

void require_ack(Decision& decision, const Request& request, std::optional<Pid> pid, std::string_view sent,
                 std::string_view group, std::string_view lease_id) {
  AckCheck(decision, request).require(pid, sent, group, lease_id);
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

void require(Decision& decision, const Request& request, std::span<const broker::PushItem> items) {
  MessageCheck check(decision, request);
  for (const broker::PushItem& item : items) check.require(item.queue, item.partition, item.payload);
}

// A label puts the queue's messages in front of the workers that pop by it. One that the queue has already,
// or that the caller's first push would give it, needs no grant, until a priority would put it ahead of other
// queues.
void require(Decision& decision, const Request& request, const machine::ConfigureCommand& configure) {
  machine::QueueLabels present;
  {
    const auto view = rows_of(request).read();
    if (const store::QueueRow* row = machine::detail::queue_row(view, request.tenant, configure.queue))
      present = {.namespace_name = row->namespace_name, .task = row->task};
  }
  machine::QueueLabels of_name = machine::labels_of_name(configure.queue);
  const machine::WithheldLabels withheld = request::withheld_labels(decision.rights(), configure.queue);
  if (withheld.namespace_name) of_name.namespace_name.reset();
  if (withheld.task) of_name.task.reset();

  const auto require_label = [&](const char* option, auto member, Resource (*resource_of)(Names)) {
    const auto given = configure.texts.find(option);
    if (given == configure.texts.end() || given->second.value_or("").empty()) return;
    if (given->second != present.*member && given->second != of_name.*member)
      decision.require(Action::manage, resource_of(*given->second));
  };
  require_label("namespace", &machine::QueueLabels::namespace_name, Resource::namespace_label);
  require_label("task", &machine::QueueLabels::task, Resource::task_label);

  const auto priority = configure.integers.find("priority");
  if (priority == configure.integers.end()) return;
  const auto task = machine::task_affected_by_priority(rows_of(request).read(), request.tenant,
                                                       configure.queue, priority->second.value_or(0));
  if (task) decision.require(Action::manage, Resource::task_label(*task));
}

void require(Decision& decision, const Request& request, const machine::AckCommand& ack) {
  AckCheck check(decision, request);
  const machine::AckItem* previous = nullptr;
  for (const machine::AckItem& item : ack.items) {
    const std::string_view partition_id = item.partition_id.view(), lease_id = item.lease_id.view();
    if (previous == nullptr || previous->partition_id.view() != partition_id ||
        previous->lease_id.view() != lease_id)
      check.require(parse_pid(partition_id), partition_id, ack.group, lease_id);
    previous = &item;
  }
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
void require(Decision& decision, const Request& request, const machine::TimersCommand& timers) {
  MessageCheck check(decision, request);
  for (const machine::TimerOp& op : timers.ops) {
    decision.require(Action::write, Resource::timers(op.queue, op.key));
    if (op.kind == machine::TimerOp::Kind::schedule &&
        !decision.rights().allows(Action::write, Resource::timers(op.queue, Names::every())))
      check.require(op.queue, op.partition, op.raw ? BytesView() : BytesView(op.payload));
  }
}

}  // namespace queen::api
