// The trace of a history: an optional event log and the first violated invariant.
#pragma once

#include <fmt/format.h>

#include <deque>
#include <functional>
#include <span>
#include <string>
#include <string_view>

#include "base/log.h"
#include "sim/runtime/scheduler.h"

namespace queen::sim {

class Trace {
 public:
  enum class Keep : bool { nothing, events };
  Trace(Scheduler& scheduler, Keep keep) : scheduler_(scheduler), keep_(keep) {}

  template <class... Args>
  void note(std::string_view source, fmt::format_string<Args...> format, Args&&... args) {
    if (keep_ == Keep::events) add(source, fmt::format(format, std::forward<Args>(args)...));
  }
  // Records a violation of the invariant named `rule`. Only the first is reported.
  template <class... Args>
  void violate(std::string_view rule, fmt::format_string<Args...> format, Args&&... args) {
    violated(rule, fmt::format(format, std::forward<Args>(args)...));
  }
  bool failed() const { return !rule_.empty(); }
  const std::string& rule() const { return rule_; }
  const std::string& what() const { return what_; }
  // Receives the sink's info-level log events, even if events are not kept.
  std::function<void(std::string_view event, std::span<const LogField> fields)> on_line;
  bool keeps() const { return keep_ == Keep::events; }
  // Returns the last `lines` events.
  std::string tail(std::size_t lines) const;

 private:
  static constexpr std::size_t kEventsMax = 200'000;
  void add(std::string_view source, std::string text);
  void violated(std::string_view rule, std::string what);

  Scheduler& scheduler_;
  const Keep keep_;
  std::deque<std::string> events_;
  std::string rule_, what_;
};

// Writes a node's log to the trace.
class TraceLog final : public LogSink {
 public:
  explicit TraceLog(Trace& trace) : trace_(trace) {}
  bool enabled(LogLevel level, std::string_view target) const override {
    return (trace_.keeps() && level >= LogLevel::info) || (target == "queen-s3" && level == LogLevel::info);
  }
  void write(LogLevel level, std::string_view target, std::string_view event,
             std::span<const LogField> fields) override;

 private:
  Trace& trace_;
};

}  // namespace queen::sim
