// Immutable bytes that share their buffer with other slices, so that the parts of a request can be kept and
// passed on without a copy or an allocation each.
#pragma once

#include <concepts>
#include <memory>
#include <span>
#include <utility>

#include "base/bytes.h"

namespace queen {

// A slice keeps its whole buffer alive, so copy the bytes into anything that outlives the request. Different
// slices of one buffer may be used on different threads.
class SharedBytes {
 public:
  SharedBytes() = default;
  // `bytes` must stay valid and unchanged while `owner` lives. `owner` may be null for static bytes.
  SharedBytes(std::shared_ptr<const void> owner, BytesView bytes) : owner_(std::move(owner)), view_(bytes) {}
  // These make a new buffer.
  SharedBytes(Bytes bytes) {  // NOLINT: a string type
    if (bytes.empty()) return;
    auto buffer = std::make_shared<const Bytes>(std::move(bytes));
    view_ = *buffer;
    owner_ = std::move(buffer);
  }
  SharedBytes(BytesView bytes) {  // NOLINT
    if (bytes.empty()) return;
    auto buffer = std::make_shared_for_overwrite<char[]>(bytes.size());
    view_ = {buffer.get(), bytes.copy(buffer.get(), bytes.size())};
    owner_ = std::move(buffer);
  }
  SharedBytes(const char* text) : SharedBytes(BytesView(text)) {}  // NOLINT

  SharedBytes(const SharedBytes&) = default;
  SharedBytes(SharedBytes&& other) noexcept
      : owner_(std::move(other.owner_)), view_(std::exchange(other.view_, {})) {}
  SharedBytes& operator=(SharedBytes other) noexcept {
    owner_.swap(other.owner_);
    view_ = other.view_;
    return *this;
  }

  BytesView view() const { return view_; }
  operator BytesView() const { return view_; }  // NOLINT
  Bytes str() const { return Bytes(view_); }
  const char* data() const { return view_.data(); }
  std::size_t size() const { return view_.size(); }
  bool empty() const { return view_.empty(); }
  // Like substr(). `from` is at most size().
  SharedBytes slice(std::size_t from, std::size_t size = BytesView::npos) const {
    return {owner_, view_.substr(from, size)};
  }

  bool operator==(const SharedBytes& other) const { return view_ == other.view_; }
  template <std::convertible_to<BytesView> Text>
  bool operator==(const Text& other) const {
    return view_ == BytesView(other);
  }

 private:
  std::shared_ptr<const void> owner_;
  BytesView view_;
};

// Makes the slices refer to copies in one new buffer, which holds nothing else.
void repack(std::span<SharedBytes* const> slices);

// Memory of a fixed size that is written first and then shared as slices. Takes one allocation.
class SharedBuffer {
 public:
  explicit SharedBuffer(std::size_t bytes);

  // The bytes that are in no slice yet; uninitialized.
  std::span<char> rest() const { return rest_; }
  // Makes a slice of the first `bytes` of rest(), which must be written before the slice is read.
  SharedBytes take(std::size_t bytes);
  // Requires room in rest().
  SharedBytes copy(BytesView bytes);

 private:
  std::shared_ptr<const void> owner_;
  std::span<char> rest_;
};

}  // namespace queen
