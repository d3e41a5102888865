// The command groups. Each is defined in the file or folder of its name.
#pragma once

#include <vector>

#include "cli/framework/command.h"

namespace queen::cli {

Group push_commands();     // push
Group consume_commands();  // pop, ack, tx
Group lease_commands();    // in consume.cc
Group tail_commands();     // tail
Group queue_commands();
Group partition_commands();  // in queue.cc
Group apply_commands();      // apply
Group cg_commands();
Group lag_commands();  // lag, replay; in cg.cc
Group messages_commands();
Group dlq_commands();  // in messages.cc
Group kv_commands();
Group s3_commands();
Group lake_commands();
Group with_lake_maintenance(Group group);
Group data_commands();
Group backup_commands();  // backup, verify-backup, restore
Group tenant_commands();
Group cluster_commands();
Group status_commands();  // status, ping, version
Group doctor_commands();  // doctor
Group bench_commands();   // bench
Group debug_commands();
Group config_commands();
Group completion_commands();  // completion
Group docs_commands();        // docs

// These add the commands of controls.cc.
Group with_queue_controls(Group group);
Group with_partition_controls(Group group);
Group with_cg_controls(Group group);

Command search_command();  // of `messages`

inline constexpr Option kQueueArgument{"QUEUE", Type::text, "The queue"};
inline constexpr Option kPartitionArgument{"PARTITION", Type::text, "The partition"};
inline constexpr Option kGroupArgument{"GROUP", Type::text, "The consumer group"};
inline constexpr Option kQueueFilter{"--queue", Type::text, "Only this queue", "?queue"};

// The options of `queue configure`, which are also those of a Queue manifest.
const std::vector<Option>& queue_options();

}  // namespace queen::cli
