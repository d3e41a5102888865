#include "cli/commands/groups.h"

namespace queen::cli {

std::vector<Group> client_commands() {
  // clang-format off
  return {
      {.name = "", .commands = {push_command(), tail_command()}},
      consume_commands(),
      lease_commands(),
      with_queue_controls(queue_commands()),
      with_partition_controls(partition_commands()),
      with_cg_controls(cg_commands()),
      lag_commands(),
      messages_commands(),
      dlq_commands(),
      kv_commands(),
      timer_commands(),
      connector_commands(),
      {.name = "", .commands = {apply_command()}},
      status_commands(),
      {.name = "", .commands = {bench_command()}},
      cluster_commands(),
      access_commands(),
      tenant_commands(),
      login_commands(),
      config_commands(),
  };
  // clang-format on
}

}  // namespace queen::cli
