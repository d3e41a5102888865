// Reports the parts of a request that had no effect, in the `Queen-Ignored` response header and in the log.
// They are not errors, because clients send optional fields to brokers that may not know them. A request is
// rejected instead if it misspells a known name, because its sender relies on that part.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/mutex.h"
#include "http/server.h"
#include "wire/json.h"

namespace queen::api {

class Request;
struct Route;

// An element takes a few bytes in a request and up to a kilobyte to process, so the body limit alone is not
// enough.
inline constexpr std::size_t kListElementsMax = 100'000;
// The most acks in one request, and therefore the most messages in a pop. Each ack may name another partition
// or lease.
inline constexpr std::size_t kAcksMax = 10'000;
RequestError too_many_elements(std::string_view path, std::size_t elements_max = kListElementsMax);

// How a route treats a name that it does not know.
enum class UnknownName : std::uint8_t {
  reject_misspelled,  // as base/spelling.h defines it, and report the others
  reject,
};

// What is checked in a body before the handler runs. The handler must do the rest.
enum class BodyChecks : std::uint8_t {
  all,           // unknown fields and the limits
  misspellings,  // misspelled fields and the limits
  limits,        // only the number of elements and fields
  none,
};

// Input that selects a feature of Queen MQ which this broker lacks. To ignore it would deliver the wrong
// messages, so it is rejected unless it is null, or an empty parameter. All texts have static storage.
struct UnsupportedInput {
  std::string_view parent, name;  // `parent` is `query`, `body` or a path such as `body.options`
  std::string_view feature;       // completes "this broker does not support"; ends with the remedy
};

// Up to 16 distinct names, such as `query.delay` or `body.items.priority`.
class IgnoredInput {
 public:
  // `name` may be any bytes: it is shortened and percent-encoded.
  void add(std::string_view parent, std::string_view name);
  // Adds a name that is not among `known`, or makes it the error of the request.
  void add_unknown(std::string_view parent, std::string_view name, std::span<const std::string_view> known,
                   UnknownName treatment = UnknownName::reject_misspelled);
  // Makes a name that is not among `known` the error of the request if it is misspelled. Returns whether it
  // is.
  bool reject_misspelled(std::string_view parent, std::string_view name,
                         std::span<const std::string_view> known);
  // Makes it the error of the request, unless there is one. `meant` is the name to use instead, if any.
  void reject_unknown(std::string_view parent, std::string_view name, std::optional<std::string_view> meant);
  // Likewise for a known name that occurs twice, since only its sender knows which value is meant.
  void reject_repeated(std::string_view parent, std::string_view name);
  // Makes it the error of the request, in place of any other.
  void reject(const UnsupportedInput& input);
  bool empty() const { return names_.empty(); }
  std::string joined() const;
  // Returns bad_request for the first name that was rejected.
  const std::optional<RequestError>& error() const { return error_; }

 private:
  std::vector<std::string> names_;
  std::optional<RequestError> error_;
};

// Admits each distinct warning once an hour, and at most 64 an hour. Thread-safe.
class WarningLimiter {
 public:
  bool admit(const std::string& warning, std::int64_t now_us);

 private:
  Mutex mutex_;
  std::set<std::string> admitted_ GUARDED_BY(mutex_);
  std::int64_t reset_at_us_ GUARDED_BY(mutex_) = 0;
};

// The query parameters and body fields that a route declares.
class KnownInput {
 public:
  explicit KnownInput(const Route& route);
  // A malformed body is left for the handler to reject.
  IgnoredInput unknown_in(const Request& request) const;
  // Limits the elements of each list and the fields of each object before a handler allocates memory for
  // them, and counts the elements in `request.size`. Payloads and values are exempt. Errors: body_too_large.
  std::optional<RequestError> check_limits(Request& request) const;

 private:
  using ElementCounts = std::map<std::string, std::size_t>;
  std::optional<RequestError> check_limits(const JsonValue& value, const std::string& path,
                                           ElementCounts& counts, std::size_t elements_max) const;
  void add_shape(const wire::Shape& shape, const std::string& path);
  const UnsupportedInput* find_unsupported(std::string_view parent, std::string_view name) const;
  void check_query(std::string_view query, IgnoredInput& out) const;
  void check_body(JsonScanner& scanner, const std::string& path, IgnoredInput& out) const;
  void check_object(JsonScanner& scanner, const std::string& path, IgnoredInput& out) const;

  BodyChecks checks_;
  UnknownName outer_;    // for the query and the body's top level
  ElementCounts lists_;  // the path of each array, with a count of 0
  std::vector<std::string_view> query_;
  std::vector<UnsupportedInput> unsupported_;
  // Field names by the path of their object. Objects that are not listed, such as payloads, are not checked.
  std::map<std::string, std::vector<std::string_view>> fields_;
};

}  // namespace queen::api
