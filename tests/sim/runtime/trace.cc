#include "sim/runtime/trace.h"

namespace queen::sim {

void Trace::add(std::string_view source, std::string text) {
  events_.push_back(
      fmt::format("{:>12.6f} {:<9} {}", static_cast<double>(scheduler_.now_us()) / 1e6, source, text));
  if (events_.size() > kEventsMax) events_.pop_front();
}

void Trace::violated(std::string_view rule, std::string what) {
  if (keep_ == Keep::events) add("VIOLATED", fmt::format("{}: {}", rule, what));
  if (failed()) return;
  rule_ = rule;
  what_ = std::move(what);
}

std::string Trace::tail(std::size_t lines) const {
  std::string out;
  const std::size_t from = events_.size() > lines ? events_.size() - lines : 0;
  for (std::size_t i = from; i < events_.size(); ++i) out += events_[i] + "\n";
  return out;
}

void TraceLog::write(LogLevel level, std::string_view target, std::string_view event,
                     std::span<const LogField> fields) {
  if (trace_.on_line) trace_.on_line(event, fields);
  // The sink recovers from this by starting again, so nothing else may show the bug that has caused it.
  if (event == "reads_disagree") trace_.violate("the sink's reads agree", "{}", fields.back().text);
  if (!trace_.keeps()) return;
  static constexpr std::string_view kLevels[] = {"trace", "debug", "info", "warn", "error"};
  std::string text = fmt::format("{} {}", kLevels[static_cast<int>(level)], event);
  for (const auto& field : fields) text += fmt::format(" {}={}", field.key, field.text);
  trace_.note(target, "{}", text);
}

}  // namespace queen::sim
