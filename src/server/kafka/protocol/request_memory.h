// Counts the memory of one request, from its decoding to its encoded response. A few bytes of a request can
// ask for kilobytes of response, so the arrays of a response cannot grow without being counted.
#pragma once

#include <algorithm>

#include "base/unique_function.h"
#include "kafka/protocol/codec.h"

namespace queen::kafka {

enum class Refusal : std::uint8_t {
  none,
  for_now,   // other requests hold the memory
  for_good,  // it is more than one request may have
};

// As with a ByteReader, a failure lasts: after a refused charge() all others are refused. So a handler need
// not check each one. One thread at a time.
class RequestMemory {
 public:
  // An ordinary request needs no more than this, and never asks the budget.
  static constexpr std::size_t kFreeBytes = 32 << 10;
  // The most bytes in all error messages of one response.
  static constexpr std::size_t kMessageBytesMax = 64 << 10;

  // `reserve` takes further bytes from the budget, at most `bytes_max` in all. It must outlive this.
  RequestMemory(UniqueFunction<bool(std::uint64_t)>& reserve, std::uint64_t bytes_max)
      : reserve_(reserve), bytes_max_(bytes_max) {}
  // Sets the version of the response. Call it before anything is added to that.
  void set_layout(std::int16_t version, bool flexible) { version_ = version, flexible_ = flexible; }

  bool ok() const { return refusal_ == Refusal::none; }
  Refusal refusal() const { return refusal_; }
  std::uint64_t bytes_max() const { return bytes_max_; }
  std::size_t used_bytes() const { return used_; }
  // Returns the size on the wire of what has been added to the response, without records.
  std::size_t response_bytes() const { return response_bytes_; }

  // Counts bytes that are about to be allocated. Returns ok().
  bool charge(std::size_t bytes);
  // Makes sure that the next charges of that many bytes succeed. A refusal here does not last.
  Refusal expect(std::size_t bytes);
  // Returns whether the limit leaves room for the copies that a write makes on its way to the log. They need
  // no charge, because the budget allows for them.
  bool allows_copies(std::uint64_t bytes) const { return bytes <= bytes_max_ - reserved_; }
  // For charged memory that has been freed. The request keeps it for its later charges.
  void release(std::size_t bytes) { used_ -= bytes; }
  // Forgets the response and any refusal. All but `used_bytes` must have been freed.
  void rewind(std::size_t used_bytes);

  // Returns the value for an error_message field: `message`, or null if there is no room for it.
  std::optional<std::string> explain(std::string_view message);

  // Charges what a structure of the response owns, and its encoded size. Returns ok().
  template <class T>
  bool charge_part(T& part) {
    Codec measured = Codec::measurer(version_, flexible_, Codec::Depth::without_response_arrays);
    measured(part);
    response_bytes_ += measured.size();
    return charge(measured.allocated_bytes() + measured.size());
  }
  // Charges what is not yet charged of a complete response. Returns its encoded size, or nullopt unless ok().
  template <class Response>
  std::optional<std::size_t> charge_response(Response& response) {
    Codec head = Codec::measurer(version_, flexible_, Codec::Depth::without_response_arrays);
    Codec whole = Codec::measurer(version_, flexible_, Codec::Depth::whole);
    head(response);
    whole(response);
    return charge_rest(head, whole) ? std::optional(whole.size()) : std::nullopt;
  }

 private:
  bool charge_rest(const Codec& head, const Codec& whole);

  UniqueFunction<bool(std::uint64_t)>& reserve_;
  const std::uint64_t bytes_max_;
  std::int16_t version_ = 0;
  bool flexible_ = false;
  Refusal refusal_ = Refusal::none;
  std::size_t reserved_ = 0, used_ = 0, response_bytes_ = 0, message_bytes_ = 0;
};

// An array of a response. It grows only by charging the request.
template <class T>
class ResponseArray {
 public:
  // Returns the added element, which is valid until the next call. Its numbers may still be changed, and its
  // own ResponseArrays filled. Unless memory.ok() afterwards, it has replaced the last element, so that the
  // array stops growing; such a response is never sent.
  T& add(RequestMemory& memory, T element) {
    if (size() == elements_.capacity()) reserve(memory, std::max<std::size_t>(2 * size(), 1));
    if (!memory.charge_part(element) && !empty()) elements_.pop_back();
    return elements_.emplace_back(std::move(element));
  }
  void reserve(RequestMemory& memory, std::size_t count) {
    const std::size_t capacity = elements_.capacity();
    if (count > capacity && memory.charge((count - capacity) * sizeof(T))) elements_.reserve(count);
  }

  std::size_t size() const { return elements_.size(); }
  bool empty() const { return elements_.empty(); }
  auto begin() { return elements_.begin(); }
  auto end() { return elements_.end(); }
  auto begin() const { return elements_.begin(); }
  auto end() const { return elements_.end(); }
  T& operator[](std::size_t index) { return elements_[index]; }
  const T& operator[](std::size_t index) const { return elements_[index]; }
  const T& at(std::size_t index) const { return elements_.at(index); }

 private:
  friend class Codec;
  std::vector<T> elements_;
};

}  // namespace queen::kafka
