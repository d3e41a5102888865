// The commands of `queue`, `partition` and `cg` that pause, free and purge.
#include "cli/commands/groups.h"
#include "cli/framework/api_call.h"

namespace queen::cli {
namespace {

constexpr Option kControlledPartition{"PARTITION", Type::text, "The partition"};
constexpr Option kForceUnmirrored{"--force", Type::flag, "Also if the lake would lose messages", "?force"};
constexpr std::string_view kPauseDetails = "Pushes, and acks of earlier pops, go on.";

auto sets_pause(std::string_view path, std::string_view done) {
  return calls({.method = "POST", .path = path, .retry = Retry::idempotent, .done = done});
}

Group with_commands(Group group, std::initializer_list<Command> more) {
  group.commands.insert(group.commands.end(), more);
  return group;
}

}  // namespace

Group with_queue_controls(Group group) {
  return with_commands(
      std::move(group),
      {{.name = "pause",
        .summary = "Stop delivering a queue's messages",
        .options = {kQueueArgument},
        .examples = {"queenctl queue pause orders"},
        .run = sets_pause("/api/v1/resources/queues/{QUEUE}/pause", "Paused {QUEUE}"),
        .details = kPauseDetails},
       {.name = "resume",
        .summary = "End the pause of a queue",
        .options = {kQueueArgument},
        .examples = {"queenctl queue resume orders"},
        .run = sets_pause("/api/v1/resources/queues/{QUEUE}/resume", "Resumed {QUEUE}")},
       {.name = "pauses",
        .summary = "List what is paused in a queue",
        .options = {kQueueArgument},
        .examples = {"queenctl queue pauses orders"},
        .run = calls(
            {.path = "/api/v1/resources/queues/{QUEUE}/pauses",
             .view = {"pauses",
                      {{"GROUP", "consumerGroup"}, {"PARTITION", "partition"}, {"SINCE", "pausedAt"}}}}),
        .details = "A row without a group and a partition is the pause of the whole queue."},
       {.name = "purge",
        .summary = "Remove all messages of a queue",
        .options = {kQueueArgument, kForceUnmirrored, kYesOption},
        .examples = {"queenctl queue purge orders --yes"},
        .run = calls({.method = "POST",
                      .path = "/api/v1/resources/queues/{QUEUE}/purge",
                      .confirm = "Remove all messages of queue {QUEUE}",
                      .done = "Removed {.messages} messages from {QUEUE}"}),
        .details = "Its options, consumer groups, timers and dead letters remain."}});
}

Group with_partition_controls(Group group) {
  constexpr Option kGroup{"--cg", Type::text, "The consumer group", {}, "__QUEUE_MODE__"};
  constexpr Option kHead{"--offset", Type::integer, "Fail unless the head message has this offset", "offset"};
  return with_commands(
      std::move(group),
      {{.name = "release",
        .summary = "End a lease or a retry delay, so that the messages are delivered again now",
        .options = {kQueueArgument,
                    kControlledPartition,
                    kGroup,
                    {"--lease", Type::text, "Fail if another lease holds the partition", "leaseId"}},
        .examples = {"queenctl partition release orders cust-7 --cg billing"},
        .run = calls({.method = "POST",
                      .path = "/api/v1/consumer-groups/{cg}/queues/{QUEUE}/partitions/{PARTITION}/release",
                      .found = "released",
                      .done = "Released {PARTITION}"})},
       {.name = "skip",
        .summary = "Move a consumer group past its head message",
        .options = {kQueueArgument, kControlledPartition, kGroup, kHead, kYesOption},
        .examples = {"queenctl partition skip orders cust-7 --cg billing --offset 12 --yes"},
        .run = calls({.method = "POST",
                      .path = "/api/v1/consumer-groups/{cg}/queues/{QUEUE}/partitions/{PARTITION}/skip",
                      .confirm = "Skip the head message of group {cg} in partition {PARTITION} of {QUEUE}",
                      .done = "Skipped offset {.offset} of {PARTITION}"})},
       {.name = "dead-letter",
        .summary = "Make a consumer group's head message a dead letter",
        .options = {kQueueArgument,
                    kControlledPartition,
                    kGroup,
                    kHead,
                    {"--error", Type::text, "The error of the dead letter", "error"}},
        .examples = {"queenctl partition dead-letter orders cust-7 --cg billing --error 'bad address'"},
        .run =
            calls({.method = "POST",
                   .path = "/api/v1/consumer-groups/{cg}/queues/{QUEUE}/partitions/{PARTITION}/dead-letter",
                   .done = "Offset {.offset} of {PARTITION} is now dead letter {.deadLetterId}"})},
       {.name = "pause",
        .summary = "Stop delivering a partition's messages to all groups",
        .options = {kQueueArgument, kControlledPartition},
        .examples = {"queenctl partition pause orders cust-7"},
        .run =
            sets_pause("/api/v1/resources/queues/{QUEUE}/partitions/{PARTITION}/pause", "Paused {PARTITION}"),
        .details = kPauseDetails},
       {.name = "resume",
        .summary = "End the pause of a partition",
        .options = {kQueueArgument, kControlledPartition},
        .examples = {"queenctl partition resume orders cust-7"},
        .run = sets_pause("/api/v1/resources/queues/{QUEUE}/partitions/{PARTITION}/resume",
                          "Resumed {PARTITION}")},
       {.name = "delete",
        .summary = "Delete a partition with its messages, dead letters and cursors",
        .options = {kQueueArgument, kControlledPartition, kForceUnmirrored, kYesOption},
        .examples = {"queenctl partition delete orders cust-7 --yes"},
        .run = calls(
            {.method = "DELETE",
             .path = "/api/v1/resources/queues/{QUEUE}/partitions/{PARTITION}",
             .confirm = "Delete partition {PARTITION} of {QUEUE} and all its messages",
             .done = "Deleted {PARTITION}, with {.messages} messages and {.deadLetters} dead letters"})}});
}

Group with_cg_controls(Group group) {
  constexpr Option kGroup{"GROUP", Type::text, "The consumer group"};
  return with_commands(std::move(group),
                       {{.name = "pause",
                         .summary = "Stop delivering a queue's messages to a group",
                         .options = {kGroup, kQueueArgument},
                         .examples = {"queenctl cg pause billing orders"},
                         .run = sets_pause("/api/v1/consumer-groups/{GROUP}/queues/{QUEUE}/pause",
                                           "Paused {GROUP} on {QUEUE}"),
                         .details = kPauseDetails},
                        {.name = "resume",
                         .summary = "End the pause of a group",
                         .options = {kGroup, kQueueArgument},
                         .examples = {"queenctl cg resume billing orders"},
                         .run = sets_pause("/api/v1/consumer-groups/{GROUP}/queues/{QUEUE}/resume",
                                           "Resumed {GROUP} on {QUEUE}")}});
}

}  // namespace queen::cli
