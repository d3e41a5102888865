// Command-line definitions of `queenctl lake`.
#pragma once

#include <functional>

namespace CLI {
class App;
}

namespace queen::cli {

// Adds `lake verify`, `lake ls` and `lake cat`. The returned function runs the parsed command and returns its
// exit status: 0 success, 1 the lake is inconsistent, 2 usage error or unreadable bucket or broker.
std::function<int()> add_lake_commands(CLI::App& app);

}  // namespace queen::cli
