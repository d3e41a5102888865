#include "kafka/key_names.h"

#include <fmt/ranges.h>

#include <numeric>

#include "api/names.h"
#include "base/hash.h"
#include "base/text.h"
#include "machine/model/row_lookup.h"

namespace queen::kafka {
namespace {

constexpr std::string_view kKeylessPrefix = "queen-keyless:", kHexPrefix = "hex:", kHashPrefix = "xxh3:";

bool looks_generated(BytesView key) {
  const auto has_digits_after = [key](std::string_view prefix) {
    return key.starts_with(prefix) &&
           key.find_first_not_of("0123456789abcdef", prefix.size()) == BytesView::npos;
  };
  return has_digits_after(kHexPrefix) || has_digits_after(kHashPrefix);
}

}  // namespace

KeyNames::KeyNames(const Call& call, std::string_view topic)
    : call_(call),
      topic_(topic),
      name_bytes_max_(api::kNameBudgetBytes - call.tenant.size() - topic.size()) {}

void KeyNames::append(Bytes& out, std::optional<BytesView> key) {
  if (!key && keyless_.empty()) {
    keyless_ = keyless_partitions();
    // Any start will do: a repeated batch is recognized by its sequence number, wherever its records went.
    keyless_turn_ = call_.context.random.next() % keyless_.size();
  }

  const auto to_name = std::back_inserter(out);
  if (!key) {
    fmt::format_to(to_name, "{}{}", kKeylessPrefix, keyless_[keyless_turn_++ % keyless_.size()]);
  } else if (is_own_name(*key)) {
    out += *key;
  } else if (kHexPrefix.size() + 2 * key->size() <= name_bytes_max_) {
    const std::span bytes(reinterpret_cast<const std::uint8_t*>(key->data()), key->size());
    fmt::format_to(to_name, "{}{:02x}", kHexPrefix, fmt::join(bytes, ""));
  } else {
    fmt::format_to(to_name, "{}{:02x}", kHashPrefix, fmt::join(xxh3_128(*key).canonical, ""));
  }
}

bool KeyNames::is_own_name(BytesView key) {
  const bool is_valid_name =
      !key.empty() && key.size() <= name_bytes_max_ && key.find('\0') == BytesView::npos && is_utf8(key);
  if (!is_valid_name || key.starts_with(kKeylessPrefix)) return false;
  return !looks_generated(key) || keeps_earlier_name(key);
}

bool KeyNames::keeps_earlier_name(BytesView key) {
  const auto view = call_.state().rows().read();
  if (!distinct_) distinct_ = machine::has_distinct_key_names(view);

  const auto pid = store::pid_of(view, call_.tenant, topic_, key);
  if (!pid) {
    shared_ = shared_ || !*distinct_;
    return !*distinct_;
  }
  const std::int64_t rule_began_at = machine::detail::number_flag(view, machine::kDistinctKeyNamesFlag);
  return rule_began_at == 0 || view->partition(*pid).value().created_at < rule_began_at;
}

// Returns the numbers of the partitions over which records without a key are spread; at least one. Half of a
// plan's quota is left for keys, and a topic that is near the quota uses the partitions that it has.
std::vector<std::uint64_t> KeyNames::keyless_partitions() const {
  constexpr std::uint64_t kMax = 64;
  const std::uint64_t quota = call_.policy() != nullptr ? call_.policy()->partitions_max : UINT64_MAX;
  std::vector<std::uint64_t> out(std::clamp<std::uint64_t>(quota / 2, 1, kMax));
  std::iota(out.begin(), out.end(), std::uint64_t{0});

  const auto view = call_.state().rows().read();
  const store::Queue* queue = view->find_queue(call_.tenant, topic_);
  if (queue == nullptr ||
      static_cast<std::uint64_t>(view->counters(queue->id).partitions) + out.size() < quota)
    return out;

  out.clear();
  for (std::uint64_t number = 0; number < kMax; ++number)
    if (view->find_partition(queue->id, fmt::format("{}{}", kKeylessPrefix, number))) out.push_back(number);
  if (out.empty()) out.push_back(0);
  return out;
}

}  // namespace queen::kafka
