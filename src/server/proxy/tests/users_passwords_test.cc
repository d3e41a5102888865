#include <gtest/gtest.h>

#include <future>

#include "proxy/users/passwords.h"

namespace queen::proxy {
namespace {

class PasswordsTest : public testing::Test {
 protected:
  template <class T>
  static Task<void> fulfil(Task<T> task, std::promise<T> promise) {
    promise.set_value(co_await std::move(task));
  }
  template <class T>
  std::future<T> start(Task<T> task) {
    std::promise<T> promise;
    auto future = promise.get_future();
    spawn(executor_, fulfil(std::move(task), std::move(promise)));
    return future;
  }

  SystemClock clock_;
  ThreadExecutor executor_{"test", clock_};
  Passwords passwords_{executor_};
};

TEST_F(PasswordsTest, OnlyTheSamePasswordMatchesItsSaltedHash) {
  const std::string hash = start(passwords_.hash("correct horse")).get().value();
  EXPECT_TRUE(hash.starts_with("$argon2id$v=19$m=19456,t=2,p=1$")) << hash;
  EXPECT_NE(start(passwords_.hash("correct horse")).get().value(), hash);
  EXPECT_TRUE(start(passwords_.verify(hash, "correct horse")).get().value());
  EXPECT_FALSE(start(passwords_.verify(hash, "correct horsf")).get().value());
}

TEST_F(PasswordsTest, NothingMatchesAnEmptyOrDamagedHash) {
  EXPECT_FALSE(start(passwords_.verify("", "")).get().value());
  EXPECT_FALSE(start(passwords_.verify("damaged", "damaged")).get().value());
}

// The executor is held until all calls are queued on it, so each starts before the first can finish.
TEST_F(PasswordsTest, RejectsCallsBeyondTheQueueAndRecovers) {
  std::promise<void> release;
  executor_.post([held = release.get_future()] { held.wait(); });
  std::vector<std::future<Result<bool>>> admitted;
  for (std::size_t i = 0; i < Passwords::kQueuedMax; ++i)
    admitted.push_back(start(passwords_.verify("damaged", "password")));
  auto rejected = start(passwords_.verify("damaged", "password"));
  release.set_value();

  const Result<bool> result = rejected.get();
  EXPECT_TRUE(!result && result.error().code == Errc::busy);
  for (auto& one : admitted) EXPECT_TRUE(one.get().has_value());
  EXPECT_TRUE(start(passwords_.verify("damaged", "password")).get().has_value());
}

}  // namespace
}  // namespace queen::proxy
