// A move-only function wrapper, like C++23's std::move_only_function.
#pragma once

#include <cstddef>
#include <memory>
#include <new>
#include <type_traits>
#include <utility>

namespace queen {
namespace detail {

// Owns an object of any type. It does not depend on a signature, which shortens the build.
class FunctionStorage {
 public:
  static constexpr std::size_t kInlineBytes = 48;

  FunctionStorage() = default;
  FunctionStorage(FunctionStorage&& other) noexcept { take(other); }
  // The former object is destroyed last, because it may own `other` or this.
  FunctionStorage& operator=(FunctionStorage&& other) noexcept {
    if (this == &other) return *this;
    const FunctionStorage former(std::move(*this));
    take(other);
    return *this;
  }
  ~FunctionStorage() {
    if (release_ != nullptr) release_(*this, nullptr);
  }

  bool empty() const { return release_ == nullptr; }
  // Requires empty().
  template <class F, class Given>
  void emplace(Given&& given) {
    if constexpr (kInline<F>)
      ::new (static_cast<void*>(bytes_)) F(std::forward<Given>(given));
    else
      ::new (static_cast<void*>(bytes_)) F*(new F(std::forward<Given>(given)));
    release_ = release<F>;
  }
  template <class F>
  F& get() {
    if constexpr (kInline<F>)
      return *std::launder(reinterpret_cast<F*>(bytes_));
    else
      return **std::launder(reinterpret_cast<F**>(bytes_));
  }

 private:
  template <class F>
  static constexpr bool kInline =
      sizeof(F) <= kInlineBytes && alignof(F) <= alignof(void*) && std::is_nothrow_move_constructible_v<F>;

  // Moves the object to the bytes at `to`, or destroys it if that is null.
  template <class F>
  static void release(FunctionStorage& from, void* to) noexcept {
    F& object = from.get<F>();
    if constexpr (kInline<F>) {
      if (to != nullptr) ::new (to) F(std::move(object));
      object.~F();  // NOLINT(bugprone-use-after-move)
    } else if (to != nullptr) {
      ::new (to) F*(&object);
    } else {
      delete &object;
    }
  }
  void take(FunctionStorage& other) noexcept {
    release_ = std::exchange(other.release_, nullptr);
    if (release_ != nullptr) release_(other, bytes_);
  }

  void (*release_)(FunctionStorage&, void*) noexcept = nullptr;
  alignas(void*) std::byte bytes_[kInlineBytes] = {};
};

}  // namespace detail

template <class Signature>
class UniqueFunction;

// A function of up to 48 bytes that moves without throwing is stored without an allocation. Its captures then
// move with the wrapper, so a wrapper must not be moved while it runs. A moved-from wrapper is empty.
template <class R, class... Args>
class UniqueFunction<R(Args...)> {
 public:
  UniqueFunction() = default;
  UniqueFunction(std::nullptr_t) {}  // NOLINT: like std::function
  template <class F, class = std::enable_if_t<!std::is_same_v<std::decay_t<F>, UniqueFunction>>>
  UniqueFunction(F&& f) : call_(call<std::decay_t<F>>) {  // NOLINT
    storage_.emplace<std::decay_t<F>>(std::forward<F>(f));
  }

  // NOLINTNEXTLINE(performance-unnecessary-value-param): the signature decides how arguments are passed
  R operator()(Args... args) { return call_(storage_, std::forward<Args>(args)...); }
  explicit operator bool() const { return !storage_.empty(); }

 private:
  template <class F>
  static R call(detail::FunctionStorage& storage, Args&&... args) {
    return storage.get<F>()(std::forward<Args>(args)...);
  }

  R (*call_)(detail::FunctionStorage&, Args&&...) = nullptr;
  detail::FunctionStorage storage_;  // assigned last; see its operator=
};

}  // namespace queen
