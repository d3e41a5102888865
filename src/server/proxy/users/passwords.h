// Hashes and verifies passwords with Argon2id (RFC 9106) on a thread of its own, so that the time and memory
// spent on them are bounded however many requests arrive.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "base/async/task.h"
#include "base/result.h"

namespace queen::proxy {

inline constexpr std::size_t kPasswordBytesMin = 8, kPasswordBytesMax = 256;

// Fails with Errc::invalid, stating the limits, if `password` may not be set. `field` names it in the error.
Status check_new_password(std::string_view field, std::string_view password);

// Tasks must be awaited on `executor`. They fail with Errc::busy if kQueuedMax calls are already waiting or
// memory is short. Must be destroyed after the last task has finished.
class Passwords {
 public:
  static constexpr std::size_t kQueuedMax = 32;

  explicit Passwords(Executor& executor);

  // Returns a salted hash in the PHC string format.
  Task<Result<std::string>> hash(std::string password);
  // Returns whether `password` matches. An empty `stored_hash` matches nothing, and takes the same time.
  Task<Result<bool>> verify(std::string stored_hash, std::string password);

 private:
  template <class T>
  Task<Result<T>> run(UniqueFunction<Result<T>()> work);

  Executor& executor_;
  std::size_t queued_ = 0;
  ThreadPool thread_{"passwords", 1};
};

}  // namespace queen::proxy
