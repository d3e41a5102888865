#include "http/detail/body_budget.h"

#include "base/ids.h"

namespace queen::http::detail {

BodyBudget::BodyBudget(Limits limits)
    : limits_(limits), default_account_(new Account{limits.bytes, limits.request_bytes}) {}

std::shared_ptr<BodyBudget::Account> BodyBudget::account_of(std::string_view tenant) {
  if (tenant.empty() || tenant == kDefaultTenant) return default_account_;
  const MutexLock lock(mutex_);
  if (const auto found = accounts_.find(tenant); found != accounts_.end()) return found->second;
  std::erase_if(accounts_, [](const auto& account) { return account.second.use_count() == 1; });
  const std::shared_ptr<Account> account(new Account{limits_.bytes / 4, limits_.tenant_request_bytes});
  return accounts_.emplace(tenant, account).first->second;
}

BodyCharge::~BodyCharge() {
  if (!counted_) return;
  const MutexLock lock(budget_->mutex_);
  set_waiting(Waits::no);
  set_bytes(0);
  if (budget_->overdraft_ != this) return;
  budget_->overdraft_ = nullptr;
  // Its account goes behind all others, also those that began to wait during this overdraft.
  if (std::erase(budget_->turns_, account_.get()) > 0) budget_->turns_.push_back(account_.get());
}

bool BodyCharge::grow(std::uint64_t bytes, std::uint64_t length, Waits if_refused) {
  constexpr std::uint64_t kOrdinaryBytesMax = 4U << 20;
  if (bytes > bytes_max()) return false;
  counted_ = true;
  const MutexLock lock(budget_->mutex_);
  if (bytes <= bytes_ || budget_->overdraft_ == this) return true;
  const std::uint64_t of_account = account_->used + (bytes - bytes_),
                      of_all = budget_->used_ + (bytes - bytes_);
  std::uint64_t of_all_max = budget_->limits_.bytes;
  if (of_account <= budget_->guaranteed_bytes_)
    of_all_max += BodyBudget::kGuaranteesMax * budget_->guaranteed_bytes_;
  else if (std::max(bytes, length) > kOrdinaryBytesMax)
    of_all_max -= of_all_max / 4;
  const bool fits = of_account <= account_->bytes_max && of_all <= of_all_max;
  const bool has_turn = budget_->turns_.empty() || budget_->turns_.front() == account_.get();
  if (fits) {
    set_bytes(bytes);
  } else if (budget_->overdraft_ == nullptr && has_turn) {
    budget_->overdraft_ = this;
    set_bytes(0);
  }
  const bool granted = fits || budget_->overdraft_ == this;
  set_waiting(granted ? Waits::no : std::max(waits_, if_refused));
  return granted;
}

bool BodyCharge::keep_waiting(std::int64_t waited_us, std::int64_t wait_us) {
  const MutexLock lock(budget_->mutex_);
  set_waiting(Waits::in_turn);
  const BodyCharge* holder = budget_->overdraft_;
  const bool other_is_ahead = (holder ? holder->account_.get() : budget_->turns_.front()) != account_.get();
  return waited_us < (other_is_ahead ? 4 * wait_us : wait_us);
}

// A tenant that waits because of its own share must not hurry the others while the node has room.
bool BodyCharge::delays_others() const {
  if (!counted_) return false;
  const MutexLock lock(budget_->mutex_);
  if (budget_->overdraft_ == this) return budget_->waiting_ > 0;
  if (bytes_ == 0) return false;
  return account_->waiting > 0 || (budget_->waiting_ > 0 && budget_->used_ > budget_->limits_.bytes / 2 &&
                                   account_->used > budget_->guaranteed_bytes_);
}

void BodyCharge::set_bytes(std::uint64_t bytes) {
  budget_->used_ += bytes - bytes_;
  account_->used += bytes - bytes_;
  bytes_ = bytes;
}

void BodyCharge::set_waiting(Waits waits) {
  const Waits before = std::exchange(waits_, waits);
  if (waits == before) return;
  const int change = static_cast<int>(waits != Waits::no) - static_cast<int>(before != Waits::no);
  budget_->waiting_ += change;
  account_->waiting += change;
  if (waits == Waits::in_turn && ++account_->waiting_in_turn == 1) budget_->turns_.push_back(account_.get());
  if (before == Waits::in_turn && --account_->waiting_in_turn == 0)
    std::erase(budget_->turns_, account_.get());
}

}  // namespace queen::http::detail
