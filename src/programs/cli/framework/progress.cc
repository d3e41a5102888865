#include "cli/framework/progress.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <indicators/progress_bar.hpp>
#include <iostream>

#include "base/clock.h"
#include "base/time_units.h"

namespace queen::cli {

struct Progress::Bar {
  static constexpr std::int64_t kRedrawUs = 100 * kMsUs;
  static constexpr const char* kEraseLine = "\r\x1b[K";

  Bar(std::string_view name, Unit of_amounts)
      : label(printable(name) + " "),
        unit(of_amounts),
        bar(indicators::option::BarWidth{20}, indicators::option::PrefixText{label},
            indicators::option::ShowPercentage{true}, indicators::option::ShowRemainingTime{true},
            indicators::option::Stream{std::cerr}) {}

  std::string amount(double value) const {
    return unit == Unit::bytes ? human_bytes(value) : fmt::format("{:.0f}", value);
  }

  const std::string label;
  const Unit unit;
  indicators::ProgressBar bar;
  SystemClock clock;
  const std::int64_t start_us = clock.mono_us();
  std::int64_t next_draw_us = 0;
};

Progress::Progress(const Output& output, std::string_view label, Unit unit) {
  if (!output.quiet() && isatty(STDERR_FILENO) != 0) bar_ = std::make_unique<Bar>(label, unit);
}

Progress::~Progress() {
  if (bar_) std::cerr << Bar::kEraseLine;
}

void Progress::update(std::uint64_t done, std::optional<std::uint64_t> total) {
  if (!bar_) return;
  const std::int64_t now_us = bar_->clock.mono_us();
  if (now_us < bar_->next_draw_us) return;
  bar_->next_draw_us = now_us + Bar::kRedrawUs;
  const auto amount = static_cast<double>(done);
  const double seconds = static_cast<double>(std::max(now_us - bar_->start_us, kMsUs)) / kSecondUs;
  const std::string text = fmt::format("{}, {}/s", bar_->amount(amount), bar_->amount(amount / seconds));
  std::cerr << Bar::kEraseLine;
  if (total.value_or(0) == 0) {
    std::cerr << bar_->label << text;
    return;
  }
  bar_->bar.set_option(indicators::option::PostfixText{text});
  // At 100 the library would end the line, and the bar could no longer be erased.
  bar_->bar.set_progress(
      static_cast<std::size_t>(std::min(100 * amount / static_cast<double>(*total), 99.0)));
}

}  // namespace queen::cli
