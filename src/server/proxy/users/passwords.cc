#include "proxy/users/passwords.h"

#include <fmt/format.h>
#include <sodium.h>

#include <array>

#include "base/invariant.h"

namespace queen::proxy {
namespace {

// The parameters of the OWASP Password Storage Cheat Sheet. Each hash records those that it was made with.
constexpr unsigned long long kArgonPasses = 2;
constexpr std::size_t kArgonMemoryBytes = 19 << 20;

Result<std::string> argon2id(std::string_view password) {
  std::array<char, crypto_pwhash_STRBYTES> hash{};
  if (crypto_pwhash_str_alg(hash.data(), password.data(), password.size(), kArgonPasses, kArgonMemoryBytes,
                            crypto_pwhash_ALG_ARGON2ID13) != 0)
    return Error{Errc::busy, "not enough memory to hash the password; retry"};
  return std::string(hash.data());
}

Result<bool> password_matches(const std::string& stored_hash, std::string_view password) {
  if (!stored_hash.empty())
    return crypto_pwhash_str_verify(stored_hash.c_str(), password.data(), password.size()) == 0;
  ignore(argon2id(password), "only takes the time of a verification");
  return false;
}

}  // namespace

Status check_new_password(std::string_view field, std::string_view password) {
  if (password.size() >= kPasswordBytesMin && password.size() <= kPasswordBytesMax) return {};
  return Error{Errc::invalid,
               fmt::format("{} must be {} to {} bytes long", field, kPasswordBytesMin, kPasswordBytesMax)};
}

Passwords::Passwords(Executor& executor) : executor_(executor) {
  const int initialised = sodium_init();
  INVARIANT(initialised >= 0, "libsodium failed to initialise");
}

template <class T>
Task<Result<T>> Passwords::run(UniqueFunction<Result<T>()> work) {
  if (queued_ == kQueuedMax) co_return Error{Errc::busy, "too many passwords are being checked; retry"};
  ++queued_;
  auto result = co_await callback_result<Result<T>>(executor_, [&](UniqueFunction<void(Result<T>)> done) {
    thread_.post([&work, done = std::move(done)]() mutable { done(work()); });
  });
  --queued_;
  co_return result;
}

Task<Result<std::string>> Passwords::hash(std::string password) {
  return run<std::string>([password = std::move(password)] { return argon2id(password); });
}

Task<Result<bool>> Passwords::verify(std::string stored_hash, std::string password) {
  return run<bool>([stored_hash = std::move(stored_hash), password = std::move(password)] {
    return password_matches(stored_hash, password);
  });
}

}  // namespace queen::proxy
