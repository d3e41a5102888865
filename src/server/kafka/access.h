// What an API needs of the sender's grants, and Kafka's numbers for resources and actions (KIP-140).
#pragma once

#include "auth/grants.h"
#include "kafka/protocol/errors.h"

namespace queen::kafka {

using auth::Action;
using auth::Names;
using auth::Resource;
using auth::ResourceKind;

// The action that an API needs on each kind of resource, as in Kafka 4.4. A kind that is left out needs every
// action, so that an omission refuses too much and never too little.
//
// The cluster, and the transactional id and group of the whole request, are decided in this order before the
// handler runs. The handler passes each element to Call::topic(), require() or allows(). Until something has
// been decided, a sender with grants can neither write nor get an element of a response.
struct Touches {
  std::optional<Action> cluster{};
  Action transactional_id = Action::all, group = Action::all, topic = Action::all;
};
// For an API whose response is the same for everybody who may log in.
inline constexpr Touches kNoResource{};

// A resource type of Kafka's ACLs.
struct AclType {
  ResourceKind kind;
  std::int8_t number;
  wire::Omitted<std::string> auth::ResourceFields::* field;
  Code refusal;
};
inline constexpr std::array kAclTypes{
    AclType{ResourceKind::queue, 2, &auth::Grant::queue, Code::topic_authorization_failed},
    AclType{ResourceKind::kafka_group, 3, &auth::Grant::kafka_group, Code::group_authorization_failed},
    AclType{ResourceKind::cluster, 4, &auth::Grant::cluster, Code::cluster_authorization_failed},
    AclType{ResourceKind::transactional_id, 5, &auth::Grant::transactional_id,
            Code::transactional_id_authorization_failed}};

struct AclOperation {
  std::int8_t number;
  Action action;
};
// Returns the operations that ACLs have on a kind in kAclTypes.
std::span<const AclOperation> acl_operations(ResourceKind kind);

// The resource for learning that a topic exists, which a grant on any part of the topic allows.
constexpr Resource any_part_of(Names topic) {
  return Resource::messages(topic, Names::some());
}
// The resource for a group's offsets or leases in a topic.
constexpr Resource offsets_in(Names topic, Names group) {
  return Resource::queue(topic, Names::every(), group);
}
// Returns whether an action on a topic is the same for all groups, so that a grant for one of them will do.
constexpr bool concerns_no_group(Action action) {
  using enum Action;
  return action == produce || action == fetch || action == describe || action == describe_configs;
}

}  // namespace queen::kafka
