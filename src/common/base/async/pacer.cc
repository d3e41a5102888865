#include "base/async/pacer.h"

#include <algorithm>

namespace queen {

std::int64_t Pacer::charge(Pace pace, std::int64_t used_us) {
  // One part in `parts` of a core. The longest pause keeps one long step from holding up other work.
  struct Share {
    std::int64_t parts, pause_us_max;
  };
  constexpr Share kAll{3, kSecondUs};
  const Share share = pace == Pace::statistics ? Share{50, 5 * kSecondUs}
                      : pace == Pace::merge    ? Share{10, 5 * kSecondUs}
                      : pace == Pace::refresh  ? Share{4, 5 * kSecondUs}
                      : pace == Pace::search   ? Share{3, 5 * kMsUs}
                                               : kAll;
  const bool writing = clients_write();
  if (pace == Pace::none || (!writing && pace != Pace::statistics)) return 0;
  const std::int64_t now_us = clock_.mono_us();
  // What its own pause cannot pay for is not left to other work.
  used_us = std::min(used_us, share.pause_us_max / (share.parts - 1));
  const auto use = [&](std::int64_t& until_us, Share of) {
    until_us = std::min(std::max(until_us, now_us - used_us) + of.parts * used_us, now_us + of.pause_us_max);
    return until_us - now_us;
  };
  const MutexLock lock(mutex_);
  const std::int64_t own_us = use(kind_until_us_.at(static_cast<std::size_t>(pace)), share);
  return std::min(std::max(own_us, writing ? use(all_until_us_, kAll) : 0), share.pause_us_max);
}

}  // namespace queen
