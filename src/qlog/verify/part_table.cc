#include "qlog/verify/part_table.h"

#include <algorithm>

#include "base/invariant.h"
#include "qlog/recovery/merge.h"

namespace queen::qlog::detail {

void PartTable::check_entry(std::vector<EntryPart>& parts) {
  std::ranges::sort(parts, {}, &EntryPart::log);
  ignore(check_parts(parts, policy_), "the policy records the damage");
}

void PartTable::add(const EntryPart& part) {
  // An entry that touches only one log has no other part to compare with.
  if (part.seq < from_ || part.seq >= to_ || (part.copies == 1 && part.whole)) return;
  waiting_[part.seq].push_back(part);
  ++parts_;
  while (parts_ > parts_max_ && waiting_.size() > 1) {
    const auto last = std::prev(waiting_.end());
    to_ = last->first;
    parts_ -= last->second.size();
    waiting_.erase(last);
  }
}

bool PartTable::next_pass() {
  for (auto& [seq, parts] : waiting_) check_entry(parts);
  waiting_.clear();
  parts_ = 0;
  if (to_ == ~std::uint64_t{0}) return false;
  from_ = to_;
  to_ = ~std::uint64_t{0};
  return true;
}

}  // namespace queen::qlog::detail
