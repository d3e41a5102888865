#include "cli/commands/seek.h"

#include <fmt/format.h>

#include <boost/algorithm/string/replace.hpp>

#include "base/clock.h"
#include "base/text.h"
#include "cli/framework/api_call.h"
#include "cli/framework/json_view.h"
#include "cli/framework/values.h"

namespace queen::cli {
namespace {

// A seek creates a missing group, so a mistyped name would become a group whose lag grows for ever.
Outcome check_group_exists(Invocation& in) {
  const std::string group = in.text("GROUP").value_or(in.text("cg").value_or(""));
  const std::string queue = in.text("QUEUE").value_or("");
  if (in.flag("create") || group.empty() || queue.empty()) return {};
  const auto groups = in.call({.path = "/api/v1/consumer-groups"});
  if (!groups) return groups.error();
  for (const JsonView row : JsonView(*groups).elements())
    if (row["name"].text() == group && row["queueName"].text() == queue) return {};
  return {
      Exit::user,
      fmt::format("in the queue {}, the group {} has no position yet; see queenctl cg list, or pass --create",
                  queue, group)};
}

}  // namespace

std::function<Outcome(Invocation&)> seeks(std::string_view path, std::string_view question) {
  return [=](Invocation& in) -> Outcome {
    const bool by_offset = in.text("offset").has_value();
    if (by_offset == in.has("to")) return {Exit::user, "pass either --to or --offset"};
    const std::string to = in.text("to").value_or("now");
    const auto time_us = parse_time(to, SystemClock().wall_us());
    if (!time_us) return {Exit::user, "--to: " + time_us.error().what};
    if (Outcome exists = check_group_exists(in); !exists.ok()) return exists;

    // The question shows how the time was understood.
    std::string asked(question);
    if (to != "now" && to != "beginning")
      boost::replace_first(asked, "{to}", fmt::format("{{to}} ({})", iso_micros(*time_us)));
    const ApiCall call{.method = "POST",
                       .path = path,
                       .confirm = asked,
                       .done = "Moved {.consumerGroup} in {.partitionsUpdated} partitions of {.queueName}"};
    return run_call(in, call, [&](Request& request) {
      if (by_offset) return;
      // The end of the log does not depend on this machine's clock.
      if (to == "now") return add_field(request.body, "toEnd", "true");
      add_field(request.body, "timestamp", json_string(iso_micros(*time_us)));
    });
  };
}

}  // namespace queen::cli
