#include "cli/command_tree.h"

#include "cli/commands/groups.h"

namespace queen::cli {

const std::vector<Group>& command_tree() {
  // clang-format off
  static const std::vector<Group> tree = {
      push_commands(),
      tail_commands(),
      consume_commands(),
      lease_commands(),
      with_queue_controls(queue_commands()),
      with_partition_controls(partition_commands()),
      with_cg_controls(cg_commands()),
      lag_commands(),
      messages_commands(),
      dlq_commands(),
      kv_commands(),
      apply_commands(),
      status_commands(),
      doctor_commands(),
      debug_commands(),
      bench_commands(),
      cluster_commands(),
      tenant_commands(),
      s3_commands(),
      with_lake_maintenance(lake_commands()),
      backup_commands(),
      data_commands(),
      config_commands(),
      completion_commands(),
      docs_commands(),
  };
  // clang-format on
  return tree;
}

}  // namespace queen::cli
