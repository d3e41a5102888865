// A move-only function wrapper, like C++23's std::move_only_function.
#pragma once

#include <memory>
#include <type_traits>
#include <utility>

namespace queen {

// The base of every stored function. Owning them all through one std::unique_ptr type, instead of one per
// lambda or signature, shortens the build.
struct StoredFunction {
  virtual ~StoredFunction() = default;
};

template <class Signature>
class UniqueFunction;

template <class R, class... Args>
class UniqueFunction<R(Args...)> {
 public:
  UniqueFunction() = default;
  UniqueFunction(std::nullptr_t) {}  // NOLINT: like std::function
  template <class F, class = std::enable_if_t<!std::is_same_v<std::decay_t<F>, UniqueFunction>>>
  UniqueFunction(F&& f) : held_(new Held<std::decay_t<F>>(std::forward<F>(f))) {}  // NOLINT

  R operator()(Args... args) { return static_cast<Base&>(*held_).call(std::forward<Args>(args)...); }
  explicit operator bool() const { return held_ != nullptr; }

 private:
  struct Base : StoredFunction {
    virtual R call(Args... args) = 0;
  };
  template <class F>
  struct Held final : Base {
    explicit Held(F f) : function(std::move(f)) {}
    R call(Args... args) override { return function(std::forward<Args>(args)...); }
    F function;
  };
  std::unique_ptr<StoredFunction> held_;
};

}  // namespace queen
