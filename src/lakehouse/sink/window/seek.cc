#include "sink/window/seek.h"

#include <algorithm>
#include <bit>

#include "base/invariant.h"

namespace queen::sink {
namespace {

// The byte limit of each fetch in the search for the offset at a given time. The broker returns at least one
// record regardless.
constexpr std::uint64_t kProbeBytes = 4096;

}  // namespace

Seek::Seek(std::string partition, SeekBounds bounds, std::int64_t t_us)
    : partition_(std::move(partition)),
      t_(t_us),
      floor_(static_cast<std::int64_t>(bounds.log_start)),
      head_(bounds.last_offset + 1),
      lo_(floor_ - 1),
      hi_(head_) {
  const auto retained = static_cast<std::uint64_t>(std::max<std::int64_t>(head_ - floor_, 0));
  probes_max_ = 2 * static_cast<int>(std::bit_width(retained)) + 8;
  choose();
}

std::optional<std::uint64_t> Seek::result() const {
  if (state_ != State::found) return std::nullopt;
  return static_cast<std::uint64_t>(std::max(hi_, floor_));
}

FetchRequest Seek::request() const {
  INVARIANT(state_ == State::probing, "request() called on a finished seek in {}", partition_);
  return FetchRequest{partition_, static_cast<std::uint64_t>(probe_), kProbeBytes};
}

void Seek::on_response(const FetchedEntry& entry) {
  INVARIANT(state_ == State::probing, "on_response() called on a finished seek in {}", partition_);
  ++probes_;
  if (!entry.error.empty() && entry.error != kErrorOutOfRange) return give_up();
  if (entry.error == kErrorOutOfRange) {
    out_of_range(entry);
    return choose();
  }
  // An empty response tells nothing about where the target time is. Keep the offset to probe unchanged, so
  // that the caller fetches it again, up to a limit on the number of fetches.
  if (entry.records.empty()) {
    if (probes_ >= probes_max_) give_up();
    return;
  }
  for (const RecordView record : entry.records) narrow(record);
  choose();
}

void Seek::narrow(const RecordView& record) {
  const auto offset = static_cast<std::int64_t>(record.offset);
  if (record.ts >= t_) {
    hi_ = std::min(hi_, offset);
    return;
  }
  lo_ = std::max(lo_, offset);
  has_lower_ = true;
}

void Seek::out_of_range(const FetchedEntry& entry) {
  const auto log_start = static_cast<std::int64_t>(entry.log_start);
  if (log_start > floor_) {
    floor_ = log_start;
    lo_ = std::max(lo_, floor_ - 1);
    return;
  }
  head_ = std::min(head_, static_cast<std::int64_t>(entry.high_watermark));
  hi_ = std::min(hi_, head_);
}

// Chooses the next offset to fetch. Searches backwards from the partition's end in doubling steps until it
// finds a record older than the target time, because most targets are recent. Then bisects.
void Seek::choose() {
  if (hi_ <= floor_ || lo_ + 1 >= hi_) {
    state_ = State::found;
    return;
  }
  if (probes_ >= probes_max_) return give_up();
  if (has_lower_) {
    probe_ = lo_ + (hi_ - lo_) / 2;
    return;
  }
  const std::int64_t step = std::int64_t{1} << std::min(gallop_, 61);
  ++gallop_;
  probe_ = std::clamp(head_ - step, floor_, hi_ - 1);
}

}  // namespace queen::sink
