// What the routes for keys, locks, timers, streams and transactions share: lists of operations that are told
// apart by their field `op`, errors with a reason code, and ways to read and write.
#pragma once

#include "api/route.h"

namespace queen::api {

// About 3,000 years, so that an expiry time always has a four-digit year.
inline constexpr wire::Rule kTtlSeconds = field("ttl_seconds", "It expires after this time.")
                                              .range(1, 100'000'000'000)
                                              .in_seconds()
                                              .not_null()
                                              .expected("an integer within 1..100000000000");

// An instant like `2031-04-05T06:07:08.25+00:00`.
struct OffsetInstant : Instant {
  using Instant::Instant;
  void write(JsonWriter& out) const { out.text(iso_trimmed_offset(us)); }
};

struct OperationError {
  ErrorCode error;
  std::string reason, detail{};  // either may be empty
};
using Rejection = std::optional<OperationError>;
// Returns an ErrorBody with the code's status and Retry-After.
http::Response rejection_response(const OperationError& rejection);

// How a family of routes words the broker's errors. Those without a wording keep the usual form.
struct ErrorWording {
  std::string_view reason_prefix;
  ErrorCode unavailable, internal;
  ErrorCode too_large;  // what the broker returns for a command that exceeds a log entry
  http::Response render(const RequestError& error) const;
};

// The first base of an operation. Its other bases are the groups of fields that it shares with others.
template <wire::Text tag>
struct Op {
  static constexpr std::string_view kName = tag.view();
  wire::Constant<tag> op;
  static constexpr std::array kFields{field("op").required()};
  BOOST_DESCRIBE_CLASS(Op, (), (op), (), ())
};

// `Any` is a std::variant of operations.
template <class Any>
inline constexpr auto kOpNames =
    []<class... T>(std::variant<T...>*) { return std::array{T::kName...}; }(static_cast<Any*>(nullptr));

// Returns the index of the name that is in the field `op`.
std::optional<std::size_t> find_op(const JsonFields& fields, std::span<const std::string_view> names);

// Reads the alternative that has this index.
template <class Any>
std::optional<wire::ReadError> read_op(const JsonValue& json, std::size_t index, Any& out) {
  const wire::Shape& shape = wire::kShape<Any, wire::Use::read>;
  return wire::read(json, *shape.children[index], shape.add(&out, index, {}), "an operation");
}

// Returns null unless the operation is a `Part` or derives from one.
template <class Part, class Any>
Part* part_of(Any& operation) {
  const auto upcast = []<class Held>(Held& held) -> Part* {
    if constexpr (std::is_base_of_v<Part, Held>) return &held;
    return nullptr;
  };
  return std::visit(upcast, operation);
}

bool names_tenant(const JsonFields& fields);

// Operations that have not been read yet. They borrow the body.
template <class Any>
using Operations = std::vector<wire::Deferred<Any>>;
template <class Any>
struct OperationList {
  Operations<Any> operations;
  static constexpr std::array kFields{field("operations").required()};
  BOOST_DESCRIBE_CLASS(OperationList, (), (operations), (), ())
};
template <class Any>
using BatchBody = std::variant<Operations<Any>, OperationList<Any>>;

inline constexpr const char* kNotABatch = R"(the body must be an array, or {"operations":[...]})";
template <class Any>
std::optional<Operations<Any>> read_batch(std::string_view body) {
  BatchBody<Any> batch;
  if (!read_body(body, batch)) return std::nullopt;
  return std::move(batch.index() == 0 ? std::get<0>(batch) : std::get<1>(batch).operations);
}

// The first base of a result that says which operation it belongs to.
struct ResultIndex {
  std::size_t index;
};
BOOST_DESCRIBE_STRUCT(ResultIndex, (), (index))

// Waits under the request's deadline until this node has applied every write that was acknowledged before.
// Continues on a reader thread, or for Cost::scan like Request::scan(). Errors: those of Request::submit().
Task<RequestResult<void>> read_barrier(Request& request, Cost cost,
                                       std::string_view timeout_text = "the deadline passed");

// Submits the machine::Command that `prepare()` returns. If it lacked encryption and this node has a key,
// activates the key and does so once more. Errors: those of Request::submit().
template <class Outcome, class Prepare>
Task<RequestResult<Outcome>> submit_encrypting(Request& request, const Prepare& prepare) {
  for (bool may_retry = request.settings().cipher != nullptr;; may_retry = false) {
    auto outcome = co_await request.submit(prepare());
    Outcome* body = outcome ? std::get_if<Outcome>(&outcome->body) : nullptr;
    bool unencrypted = !outcome && outcome.error().code == ErrorCode::encryption_required;
    if constexpr (requires { body->reason; })
      if (body != nullptr) unencrypted = body->reason == name_of(ErrorCode::encryption_required);
    if (!unencrypted || !may_retry) {
      if (!outcome) co_return outcome.error();
      if (body != nullptr) co_return std::move(*body);
      co_return RequestError{ErrorCode::internal, "the broker returned an unexpected outcome type"};
    }
    const auto activated = co_await request.activate_key();
    if (!activated) co_return activated.error();
  }
}

// A message that a transaction or a cycle has pushed.
struct PushedItem {
  using TransactionId = std::variant<std::string_view, Uuid>;  // as sent, or else generated
  std::string_view queue;
  TransactionId transaction_id;
  Uuid message_id;  // of a duplicate: that of its first occurrence in the request
  bool duplicate;
};
// The result is aligned with `items` and borrows their texts.
std::vector<PushedItem> pushed_items(std::span<const broker::PushItem> items,
                                     std::span<const broker::PushItemRef> places,
                                     const machine::PushOutcome& outcome);

}  // namespace queen::api
