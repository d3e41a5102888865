#include "kafka/pattern.h"

#include <fmt/format.h>

#include "base/text.h"

namespace queen::kafka {

Task<Reply<std::unique_ptr<RE2>>> compile_pattern(Call& call, std::string_view field,
                                                  const std::string& regex, RE2::Options::Encoding encoding) {
  // RE2's memory limit applies only after it has expanded repetitions and Unicode classes.
  constexpr int kBytesMax = 1024, kRepetitionsMax = 8, kInstructionsMax = 1200, kMemoryBytesMax = 256 << 10;
  const Failure too_complex{Code::invalid_regular_expression,
                            fmt::format("{} may have {} bytes, {} counted repetitions and {} compiled "
                                        "instructions, and no Unicode class; simplify it",
                                        field, kBytesMax, kRepetitionsMax, kInstructionsMax)};
  if (std::ssize(regex) > kBytesMax || std::ranges::count(regex, '{') > kRepetitionsMax ||
      regex.find("\\p") != std::string::npos || regex.find("\\P") != std::string::npos)
    co_return too_complex;
  call.memory.charge(kMemoryBytesMax);
  Turns turns(call);
  turns.end_turn();
  if (const auto turn = co_await turns.next(); !turn) co_return turn.error();
  RE2::Options options(RE2::Quiet);
  options.set_max_mem(kMemoryBytesMax);
  options.set_encoding(encoding);
  auto pattern = std::make_unique<RE2>(regex, options);
  if (!pattern->ok())
    co_return Failure{Code::invalid_regular_expression,
                      fmt::format("{}: {}", field, to_valid_utf8(pattern->error()))};
  if (pattern->ProgramSize() > kInstructionsMax) co_return too_complex;
  co_return Reply<std::unique_ptr<RE2>>(std::move(pattern));
}

}  // namespace queen::kafka
