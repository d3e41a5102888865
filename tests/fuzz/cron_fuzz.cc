// A cron expression, and after a line break a time zone. Its times must ascend.
#include <cstddef>
#include <cstdint>

#include "base/invariant.h"
#include "cron/cron.h"

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer calls it
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen;
  constexpr std::int64_t kStartUs = 1'806'195'000'000'000;  // shortly before Europe changes its clocks
  const std::string_view input(reinterpret_cast<const char*>(data), size);
  const std::size_t end = input.find('\n');
  const auto expression =
      cron::Expression::parse(input.substr(0, end), end == input.npos ? "UTC" : input.substr(end + 1));
  if (!expression) return 0;

  const auto first = expression->next_after(kStartUs);
  if (!first) return 0;
  const cron::Passed passed = expression->passed(kStartUs, *first);
  INVARIANT(*first > kStartUs && passed.count == 1 && passed.next_us.value_or(INT64_MAX) > *first,
            "{} does not advance", input);
  return 0;
}
