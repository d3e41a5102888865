#include "http/detail/body_budget.h"

namespace queen::http::detail {

std::shared_ptr<BodyBudget> BodyBudget::of_account(std::string_view name) {
  const MutexLock lock(mutex_);
  if (const auto found = accounts_.find(name); found != accounts_.end()) return found->second;
  std::erase_if(accounts_, [](const auto& account) { return account.second.use_count() == 1; });
  return accounts_.emplace(name, std::make_shared<BodyBudget>(bytes_max_ / 4)).first->second;
}

BodyCharge::~BodyCharge() {
  set_waiting(false);
  const MutexLock lock(budget_->mutex_);
  budget_->used_ -= bytes_;
  if (budget_->overdraft_ == this) budget_->overdraft_ = nullptr;
}

bool BodyCharge::try_grow(std::uint64_t bytes, std::uint64_t length) {
  constexpr std::uint64_t kOrdinaryBytesMax = 4U << 20;
  if (bytes <= bytes_) return true;
  const MutexLock lock(budget_->mutex_);
  if (budget_->overdraft_ == this) return true;
  const std::uint64_t reserved = std::max(bytes, length) > kOrdinaryBytesMax ? budget_->bytes_max_ / 4 : 0;
  const bool fits = budget_->used_ + (bytes - bytes_) + reserved <= budget_->bytes_max_;
  if (fits) {
    budget_->used_ += bytes - bytes_;
    bytes_ = bytes;
  } else if (budget_->overdraft_ == nullptr) {
    budget_->overdraft_ = this;
    budget_->used_ -= std::exchange(bytes_, 0);
  }
  set_waiting(!fits && budget_->overdraft_ != this);
  return !waiting_;
}

void BodyCharge::set_waiting(bool waiting) {
  if (std::exchange(waiting_, waiting) != waiting) budget_->waiting_ += waiting ? 1 : -1;
}

}  // namespace queen::http::detail
