#include "http/detail/connection_limit.h"

#include <algorithm>
#include <unordered_map>

#include "base/hash.h"

namespace queen::http::detail {
namespace {

constexpr std::int64_t kRefusalStandsUs = 100'000;
constexpr std::int64_t kLimitLineIntervalUs = 10'000'000;

}  // namespace

void ConnectionSlot::note_input(std::int64_t now_us) {
  if (!spoken_.exchange(true)) spared_until_us_ = now_us + ConnectionLimit::kHandshakeUs;
}

ConnectionLimit::ConnectionLimit(std::size_t connections_max, Clock& clock, Logger log)
    : connections_max_(connections_max),
      reserve_(std::max<std::size_t>(connections_max / 8, 1)),
      clock_(clock),
      log_(std::move(log)) {}

ConnectionLimit::Slot ConnectionLimit::add(Worker* worker, std::string address, std::int64_t waited_us) {
  Slot slot = std::make_shared<ConnectionSlot>();
  slot->worker = worker;
  slot->address_ = std::move(address);
  slot->spared_until_us_ = clock_.mono_us() - waited_us + kSilenceUs;
  const MutexLock lock(mutex_);
  slot->list_ = &anonymous_;
  slot->position_ = anonymous_.insert(anonymous_.end(), slot);
  return slot;
}

void ConnectionLimit::unlink(ConnectionSlot& slot) {
  if (ConnectionSlot::List* list = std::exchange(slot.list_, nullptr)) list->erase(slot.position_);
}

void ConnectionLimit::remove(ConnectionSlot& slot) {
  const MutexLock lock(mutex_);
  unlink(slot);
}

void ConnectionLimit::exempt(ConnectionSlot& slot) {
  if (!std::exchange(slot.logged_in_, true)) remove(slot);
}

ConnectionLimit::Login ConnectionLimit::log_in(ConnectionSlot& slot, std::string_view tenant) {
  if (slot.logged_in_ && slot.tenant_ == tenant) return {};
  const std::uint64_t tenant_hash = xxh3_64(tenant);
  Login login;
  if (!slot.logged_in_) {
    const MutexLock lock(mutex_);
    if (slot.list_ == nullptr) return {};  // it closes after this request
    if (of_tenants_.size() + reserve_ >= connections_max_ && !of_tenants_.empty()) {
      login.displaced = choose_displaced(tenant_hash, clock_.mono_us());
      login.admitted = login.displaced != nullptr;
    }
    if (login.displaced) unlink(*login.displaced);
    if (login.admitted) {
      slot.tenant_hash_ = tenant_hash;
      slot.list_ = &of_tenants_;
      of_tenants_.splice(of_tenants_.end(), anonymous_, slot.position_);
    }
  }
  if (!login.admitted) return report(refused_, slot, tenant), login;
  slot.logged_in_ = true;
  slot.tenant_ = tenant;
  slot.tenant_hash_.store(tenant_hash, std::memory_order_relaxed);
  return login;
}

// Connections change their tenants without the lock, so they are counted here.
ConnectionLimit::Slot ConnectionLimit::choose_displaced(std::uint64_t tenant_hash, std::int64_t now_us) {
  if (now_us >= refused_until_us_) refused_tenants_.clear();
  if (refused_tenants_.contains(tenant_hash)) return nullptr;
  struct Share {
    std::size_t connections = 0;
    std::int64_t rank = INT64_MAX;  // of `first`
    const Slot* first = nullptr;
  };
  std::unordered_map<std::uint64_t, Share> shares;
  for (const Slot& slot : of_tenants_) {
    Share& share = shares[slot->tenant_hash_];
    const std::int64_t rank = slot->rank_;
    ++share.connections;
    if (rank < share.rank) share = {share.connections, rank, &slot};
  }
  const Share own = shares[tenant_hash];
  Share largest;
  for (const auto& [hash, share] : shares)
    if (std::pair(share.connections, -share.rank) > std::pair(largest.connections, -largest.rank))
      largest = share;
  if (largest.connections > own.connections + 1) return *largest.first;
  // Taking a connection that is in use would only swap the roles of two tenants.
  for (const Share& share : {largest, own})
    if (share.rank <= now_us - kUnusedUs) return *share.first;
  if (refused_tenants_.empty()) refused_until_us_ = now_us + kRefusalStandsUs;
  refused_tenants_.insert(tenant_hash);
  return nullptr;
}

void ConnectionLimit::evict(const ConnectionSlot& slot) {
  report(evicted_, slot, slot.tenant_);
}

std::vector<ConnectionLimit::Slot> ConnectionLimit::overdue() {
  const std::int64_t now_us = clock_.mono_us();
  std::vector<Slot> silent, spoken;
  std::size_t silent_count = 0;
  const MutexLock lock(mutex_);
  for (const Slot& slot : anonymous_) {
    const bool has_spoken = slot->has_spoken();
    if (!has_spoken) ++silent_count;
    std::vector<Slot>& kind = has_spoken ? spoken : silent;
    // Several at once, so that a flood causes one scan for many connections.
    if (kind.size() < reserve_ && now_us >= slot->spared_until_us_) kind.push_back(slot);
  }
  if (!silent.empty() || 2 * silent_count >= anonymous_.size()) return silent;
  return spoken;
}

bool ConnectionLimit::drop(ConnectionSlot& slot) {
  {
    const MutexLock lock(mutex_);
    if (slot.list_ != &anonymous_ || clock_.mono_us() < slot.spared_until_us_) return false;
    unlink(slot);
  }
  report(dropped_, slot, "");
  return true;
}

void ConnectionLimit::report(Event& event, const ConnectionSlot& slot, std::string_view tenant) {
  const std::int64_t now_us = clock_.mono_us();
  std::uint64_t total = 0;
  {
    const MutexLock lock(mutex_);
    total = ++event.count;
    if (now_us < event.next_line_us) return;
    event.next_line_us = now_us + kLimitLineIntervalUs;
  }
  Logger log = tenant.empty() ? log_ : log_.with_field({"tenant", tenant});
  log.warn(
      event.name,
      {{"address", slot.address_}, {"limit", connections_max_}, {"total", total}, {"reason", event.reason}});
}

ConnectionStats ConnectionLimit::stats() const {
  const MutexLock lock(mutex_);
  return {.limit = connections_max_,
          .dropped = dropped_.count,
          .evicted = evicted_.count,
          .refused = refused_.count};
}

}  // namespace queen::http::detail
