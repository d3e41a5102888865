#include "machine/model/retry_policy.h"

#include <algorithm>

#include "base/hash.h"
#include "base/strings.h"
#include "base/time_units.h"
#include "machine/model/lease_expiry.h"

namespace queen::machine {

// The delay must be the same on every node, so it is computed only with multiplications of doubles, which
// IEEE 754 defines exactly; std::pow() differs between libraries.
std::int64_t retry_delay_us(const store::QueueRow& queue, std::uint32_t earlier_failures, Pid pid,
                            std::int64_t now_us) {
  if (queue.retry_delay <= 0) return 0;
  constexpr std::int64_t kOne = store::QueueRow::kPermille;
  const auto max_us =
      static_cast<double>((queue.retry_delay_max > 0 ? queue.retry_delay_max : INT32_MAX) * kMsUs);
  auto grown_us = static_cast<double>(queue.retry_delay * kMsUs);
  double factor = static_cast<double>(queue.retry_multiplier_permille) / kOne;
  for (std::uint32_t left = earlier_failures; left > 0; left /= 2, factor *= factor)
    if (left % 2 == 1) grown_us *= factor;
  const auto delay_us = static_cast<std::int64_t>(std::min(grown_us, max_us));

  // The jitter shortens the delay by a pseudo-random part of it.
  char seed[sizeof pid.value];
  store_le(seed, pid.value);
  const std::uint64_t random = xxh3_64({seed, sizeof seed}, static_cast<std::uint64_t>(now_us));
  const auto spread_us = static_cast<std::uint64_t>(delay_us * queue.retry_jitter_permille / kOne);
  return delay_us - static_cast<std::int64_t>(random % (spread_us + 1));
}

store::DeliveryFailure reported_failure(std::int64_t offset, std::string_view error, std::int64_t now_us) {
  return {offset, now_us, false, std::string(truncate_utf8(error, store::DeliveryFailure::kErrorBytesMax))};
}

std::optional<store::DeliveryFailure> last_failure(const store::CursorRow& cursor, std::int64_t now_us) {
  const bool has_batch = cursor.batch_end > cursor.committed || (cursor.worker && cursor.on_redriven());
  if (!has_batch || detail::lease_live(cursor, now_us)) return cursor.failure;
  const std::int64_t head = cursor.lease_conflated && !cursor.on_redriven()
                                ? *cursor.batch_end
                                : cursor.attempt_offset.value_or(cursor.committed + 1);
  return store::DeliveryFailure{head, cursor.lease_expires.value_or(now_us), true, "the lease expired"};
}

}  // namespace queen::machine
