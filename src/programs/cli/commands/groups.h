// The commands and their groups. Each is defined in the file or folder of its name.
#pragma once

#include <vector>

#include "cli/framework/command.h"

namespace queen::cli {

// The commands that need no library for stored data, which are those of ../main.cc.
std::vector<Group> client_commands();

Command push_command();
Group consume_commands();  // pop, ack, tx
Group lease_commands();    // in consume.cc
Command tail_command();
Group queue_commands();
Group partition_commands();  // in queue.cc
Command apply_command();
Group cg_commands();
Group lag_commands();  // lag, replay; in cg.cc
Group messages_commands();
Group dlq_commands();  // in messages.cc
Group kv_commands();
Group timer_commands();
Group connector_commands();
Group access_commands();
Group tenant_commands();
Group cluster_commands();
Group status_commands();  // status, ping, version
Command doctor_command();
Command bench_command();
Group debug_commands();
Group login_commands();  // login, logout
Group config_commands();
Command completion_command();
Command docs_command();

// These add the commands of controls.cc.
Group with_queue_controls(Group group);
Group with_partition_controls(Group group);
Group with_cg_controls(Group group);

Command configure_command();   // of `queue`
Command search_command();      // of `messages`
Command mint_token_command();  // of `access`
// These two are of `cluster`, in recover.cc.
Command recover_command();
Command discard_command();

inline constexpr Option kPartitionArgument{"PARTITION", Type::text, "The partition"};
inline constexpr Option kGroupArgument{"GROUP", Type::text, "The consumer group"};
inline constexpr Option kQueueFilter{"--queue", Type::text, "Only this queue", "?queue"};

// The options of `queue configure`, which are also those of a Queue manifest.
const std::vector<Option>& queue_options();
// The options of `cg limit`, which are also the limits of a ConsumerGroup manifest.
std::vector<Option> group_options();

}  // namespace queen::cli
