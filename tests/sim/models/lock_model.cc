#include "sim/models/lock_model.h"

#include <algorithm>
#include <charconv>

namespace queen::sim {

void LockModel::record_token(const Permit& permit, std::uint64_t token, Times times) {
  for (const IssuedToken& issued : tokens_[permit])
    if (issued.token == token || (issued.returned_us < times.called_us && issued.token > token))
      trace_.violate("tokens grow", "{}#{}: {} after {}", permit.lock, permit.slot, token, issued.token);
  tokens_[permit].push_back({token, times.returned_us, times.after_us});
}

std::int64_t LockModel::token_issued_by(const Permit& permit, std::uint64_t token) const {
  const auto& issued = tokens_.at(permit);
  return std::ranges::find(issued, token, &IssuedToken::token)->after_us;
}

LockModel::HoldId LockModel::granted(const Permit& permit, const std::string& owner, std::uint64_t token,
                                     std::int64_t ttl_us, Times times) {
  record_token(permit, token, times);
  auto& holds = holds_[permit];
  holds.push_back({owner, times.after_us, times.before_us + ttl_us});
  return holds.size() - 1;
}

void LockModel::renewed(const Permit& permit, HoldId id, std::uint64_t token, std::int64_t ttl_us,
                        Times times) {
  record_token(permit, token, times);
  holds_[permit].at(id).to_us = times.before_us + ttl_us;
}

void LockModel::maybe_renewed(const Permit& permit, HoldId id, std::int64_t ttl_us,
                              std::int64_t timestamp_us) {
  Hold& hold = holds_[permit].at(id);
  hold.to_us = std::min(hold.to_us, timestamp_us + ttl_us);
}

void LockModel::lost(const Permit& permit, HoldId id, Times times) {
  const Hold& hold = holds_[permit].at(id);
  if (hold.from_us <= times.before_us && times.after_us <= hold.to_us)
    trace_.violate("a permit is held for its lifetime", "{}#{} of {}: held in [{}, {}], lost in ({}, {}]",
                   permit.lock, permit.slot, hold.owner, hold.from_us, hold.to_us, times.before_us,
                   times.after_us);
}

void LockModel::releasing(const Permit& permit, HoldId id, std::int64_t timestamp_us) {
  Hold& hold = holds_[permit].at(id);
  hold.to_us = std::min(hold.to_us, timestamp_us);
}

void LockModel::check() {
  for (auto& [permit, holds] : holds_) {
    for (std::size_t i = 0; i < holds.size(); ++i) {
      for (std::size_t j = i + 1; j < holds.size(); ++j) {
        const Hold &one = holds[i], &other = holds[j];
        const std::int64_t from = std::max(one.from_us, other.from_us), to = std::min(one.to_us, other.to_us);
        if (from < to)
          trace_.violate("one holder at a time", "{}#{}: {} in [{}, {}] and {} in [{}, {}]", permit.lock,
                         permit.slot, one.owner, one.from_us, one.to_us, other.owner, other.from_us,
                         other.to_us);
      }
    }
  }
}

std::string LockModel::guarded_id(const Permit& permit, std::uint64_t token, std::uint64_t unique) {
  return fmt::format("{}#{}@{}-{}", permit.lock, permit.slot, token, unique);
}

void LockModel::check_fences(const std::map<PartitionName, PartitionRead>& logs, const std::string& queue) {
  for (const auto& [where, log] : logs) {
    if (where.queue != queue) continue;
    std::map<std::string, std::uint64_t> newest;
    for (const auto& record : log.records) {
      const auto at = record.transaction_id.find('@');
      std::uint64_t token = 0;
      std::from_chars(record.transaction_id.data() + at + 1,
                      record.transaction_id.data() + record.transaction_id.size(), token);
      auto& last = newest[record.transaction_id.substr(0, at)];
      if (token < last)
        trace_.violate("stale tokens are fenced", "{}/{} offset {}: {} after token {}", where.queue,
                       where.partition, record.offset, record.transaction_id, last);
      last = token;
    }
  }
}

}  // namespace queen::sim
