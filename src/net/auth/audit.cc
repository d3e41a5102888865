#include "auth/audit.h"

#include <algorithm>
#include <array>

#include "auth/bearer.h"
#include "base/mutex.h"
#include "base/text.h"
#include "base/time_units.h"

namespace queen::auth {

namespace {

constexpr std::size_t kAuditedTextBytesMax = 1024;
// Indexed by http::Method.
constexpr std::array<std::string_view, 6> kAuditedMethods{"GET", "HEAD", "POST", "PUT", "DELETE", "OTHER"};
static_assert(kAuditedMethods.size() == static_cast<std::size_t>(http::Method::other) + 1);

std::string audited_text(std::string_view text) {
  return to_valid_utf8(text.substr(0, kAuditedTextBytesMax)) +
         (text.size() > kAuditedTextBytesMax ? "[truncated]" : "");
}

// A call is refused if it has an API key where its id belongs, and the key must not reach the log.
std::string without_api_key(std::string target) {
  const std::size_t prefix = target.find(kApiKeyPrefix);
  if (prefix == target.npos) return target;
  const std::size_t begin = prefix + kApiKeyPrefix.size();
  target.replace(begin, target.find_first_of("/?&", begin) - begin, "[masked]");
  return target;
}

// The header has its own field because it is only the client's claim, and the broker may ignore it.
Logger with_tenant_of(const http::Request& request, const Logger& log) {
  if (request.principal && !request.principal->tenant.empty())
    return log.with_field({"tenant", request.principal->tenant});
  if (request.tenant_header.empty()) return log;
  return log.with_field({"tenant_header", audited_text(request.tenant_header)});
}

}  // namespace

class AuditLog::Limit {
 public:
  explicit Limit(Clock& clock) : clock_(clock) {}

  // Returns the number of lines suppressed since the last one, or nullopt to suppress this one too.
  std::optional<std::uint64_t> admit(std::string_view actor) {
    const MutexLock lock(mutex_);
    Bucket& bucket = buckets_.at(std::hash<std::string_view>()(actor) % buckets_.size());
    const std::int64_t now_us = clock_.mono_us();
    const std::int64_t refilled_at_us = std::max(bucket.refilled_at_us, now_us) + kSecondUs;
    if (refilled_at_us - now_us > kAnonymousBurst * kSecondUs) {
      ++bucket.suppressed;
      return std::nullopt;
    }
    bucket.refilled_at_us = refilled_at_us;
    return std::exchange(bucket.suppressed, 0);
  }

 private:
  struct Bucket {
    std::int64_t refilled_at_us = INT64_MIN;  // when the whole burst is available again
    std::uint64_t suppressed = 0;
  };

  Clock& clock_;
  Mutex mutex_;
  // Actors share them by hash, because the holder of a key can mint any number of subjects.
  std::array<Bucket, 64> buckets_ GUARDED_BY(mutex_);
};

AuditLog::AuditLog(const Logger& log, Clock& clock)
    : log_(log.with_target("audit")), limit_(std::make_shared<Limit>(clock)) {}

AuditLog AuditLog::with_field(LogField field) const {
  AuditLog copy = *this;
  copy.log_ = log_.with_field(std::move(field));
  return copy;
}

http::ResponseFilter AuditLog::call(const http::Request& request, std::string_view actor) const {
  std::string target = request.query.empty() ? request.path : request.path + "?" + request.query;
  return [log = with_tenant_of(request, log_), limit = limit_, who = audited_text(actor),
          address = request.peer_address, method = request.method,
          path = std::move(target)](http::Response& response) mutable {
    if ((response.status == 401 || response.status == 403) && who == "anonymous") {
      const auto suppressed = limit->admit(who);
      if (!suppressed) return;
      if (*suppressed > 0) log = log.with_field({"suppressed", *suppressed});
    }
    // A call that may have had an effect keeps its whole query, or padding could hide what it acted on.
    if (response.status / 100 == 4) path = audited_text(without_api_key(std::move(path)));
    log.info("call", {{"actor", who},
                      {"address", address},
                      {"method", kAuditedMethods.at(static_cast<std::size_t>(method))},
                      {"path", path},
                      {"status", response.status}});
  };
}

void AuditLog::refusal(std::string_view tenant, std::string_view actor, std::string_view address,
                       std::string_view call, std::string_view reason) const {
  const auto suppressed = limit_->admit(actor);
  if (!suppressed) return;
  Logger log = *suppressed > 0 ? log_.with_field({"suppressed", *suppressed}) : log_;
  log.info("scope_denied", {{"tenant", tenant},
                            {"actor", audited_text(actor)},
                            {"address", address},
                            {"call", call},
                            {"reason", reason}});
}

}  // namespace queen::auth
