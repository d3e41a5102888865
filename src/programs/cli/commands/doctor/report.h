// The findings of `queenctl doctor`, and the checks that produce them.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "cli/framework/invocation.h"

namespace queen::cli::doctor {

enum class Level : std::uint8_t { ok, skipped, warning, failure };

struct Finding {
  Level level;
  std::string check, detail;
  std::string remedy = {}, command = {};
  std::string link = {};  // the URL fragment of a page of the dashboard
};
using Report = std::vector<Finding>;

// node.cc: readiness first, then warnings, damage, version and clock. Returns false if the server cannot be
// reached.
bool check_node(HttpClient& client, Report& report);
// node.cc: what an anonymous client can do, whether the token works, and TLS.
void check_access(HttpClient& client, Report& report);
// advice.cc: the broker's advice on queues and the lake. A backlog is reported from the age `lag_seconds`.
void check_queues(HttpClient& client, std::int64_t lag_seconds, Report& report);
// advice.cc: the broker's advice on the nodes, and their clocks.
void check_members(HttpClient& client, Report& report);
// bucket.cc: LIST, PUT and GET with the settings of the options and the environment.
void check_bucket(const Invocation& in, Report& report);

// Compares the Date header of /health with this machine's clock.
Finding check_clock(HttpClient& client, const std::string& name);

// Returns the body of a 2xx response to a GET. Otherwise reports that `check` was skipped or failed.
std::optional<std::string> read_or_report(HttpClient& client, std::string path, std::string check,
                                          Report& report);

}  // namespace queen::cli::doctor
