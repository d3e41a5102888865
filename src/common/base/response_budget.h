// Bounds the memory of responses, from when their data is read until the client has received them.
//
// The size of stored data says little about that of a response: JSON takes six bytes for a control character,
// and some fields are repeated for older clients. So a response is charged with its size as it is written:
//  - api::json_response() measures a large one before it allocates it, and refuses what is not admitted.
//  - A page ends with the last row that fits page_allowance(); see api/page.h.
//  - A pop cannot be refused once it has taken messages, so it takes only those that fit allowance().
//  - The connection charges any other large response until it has been sent.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>

namespace queen {

// A response is made smaller rather than delayed. It is rejected only if its one message is too large; see
// admits(). Thread-safe. Must be owned by a shared_ptr.
class ResponseBudget : public std::enable_shared_from_this<ResponseBudget> {
 public:
  static constexpr std::uint64_t kBytesDefault = 256ULL << 20;
  // Clients that do not read their responses must not reduce all others to one message at a time.
  static constexpr std::uint64_t kAllowanceMin = 256 << 10;
  // Responses of up to this size are always admitted.
  static constexpr std::uint64_t kSmallBytesMax = 4 * kAllowanceMin;
  // Smaller results fit in a socket buffer, so callers need not spend an allocation on charging them.
  static constexpr std::uint64_t kChargedBytesMin = 16 << 10;
  using Charge = std::shared_ptr<const void>;

  explicit ResponseBudget(std::uint64_t bytes_max = kBytesDefault) : bytes_max_(bytes_max) {}

  // The budget for code that has no request at hand, so that no route can do without one. main() replaces
  // it, before it starts a thread.
  static std::shared_ptr<ResponseBudget>& of_process() {
    static auto budget = std::make_shared<ResponseBudget>();
    return budget;
  }

  std::uint64_t bytes_max() const { return bytes_max_; }
  // Returns the bytes that the next response may have: a quarter of what is free, because several threads
  // read at a time and charge only afterwards.
  std::uint64_t allowance() const {
    return std::max((bytes_max_ - std::min(used_.load(), bytes_max_)) / 4, kAllowanceMin);
  }
  // The same for a page of rows, which has each payload twice, and metadata besides.
  std::uint64_t page_allowance() const { return 3 * allowance(); }
  // The limit of one response, however much is free.
  std::uint64_t response_bytes_max() const { return 2 * large_bytes_max(); }
  // Returns whether a response may exceed its allowance, as a large message forces it to.
  bool admits(std::uint64_t bytes) const { return bytes <= kSmallBytesMax || large_bytes_left() > 0; }
  // Returns the bytes that are left for such responses. They may take twice the budget, and at least 32 MiB.
  std::uint64_t large_bytes_left() const {
    return large_bytes_max() - std::min(used_.load(), large_bytes_max());
  }
  // Like admits(), for a write that has been made. Its client needs the result, so the limit is twice as
  // high.
  bool admits_write_result(std::uint64_t bytes) const {
    return bytes <= kSmallBytesMax || used_ < 2 * large_bytes_max();
  }
  // The error text for a response that is not admitted.
  static constexpr const char* kExhausted =
      "clients have not yet received earlier large responses; retry later, or raise QUEEN_RESPONSE_BUDGET_MB";

  // Counts `bytes` as used until the last copy of the result is destroyed.
  Charge charge(std::uint64_t bytes) {
    used_ += bytes;
    return {this, [self = shared_from_this(), bytes](const void*) { self->used_ -= bytes; }};
  }

 private:
  std::uint64_t large_bytes_max() const { return std::max<std::uint64_t>(2 * bytes_max_, 32 << 20); }

  const std::uint64_t bytes_max_;
  std::atomic<std::uint64_t> used_{0};
};

}  // namespace queen
