// A progress bar on stderr.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include "cli/framework/output.h"

namespace queen::cli {

// Draws nothing unless stderr is a terminal, or with --quiet. The destructor erases the bar. Not thread-safe.
class Progress {
 public:
  // `unit` is Unit::bytes, or Unit::none for a count.
  Progress(const Output& output, std::string_view label, Unit unit);
  ~Progress();
  Progress(const Progress&) = delete;
  Progress& operator=(const Progress&) = delete;

  // Redraws at most ten times a second. Without a total, shows only the amount and the rate.
  void update(std::uint64_t done, std::optional<std::uint64_t> total);

 private:
  struct Bar;
  std::unique_ptr<Bar> bar_;  // null if nothing is drawn
};

}  // namespace queen::cli
