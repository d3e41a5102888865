// Validation of names and bodies, shared by the routes and the Kafka listener.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "broker/broker.h"
#include "json/reader.h"

namespace queen::request {

inline constexpr std::size_t kNameBudgetBytes = 447;
inline constexpr std::size_t kTransactionIdBytesMax = 65'535;
inline constexpr std::string_view kDefaultPartition = "Default";

// Returns true if tenant, queue and the longer of partition and group total at most kNameBudgetBytes. A NUL
// counts as two bytes because store keys escape it. The queue-mode group counts as zero.
bool names_fit(std::string_view tenant, std::string_view queue, std::string_view partition,
               std::string_view group = {});
RequestError name_too_long();
// Truncates and quotes client input for use in an error message.
std::string quoted_excerpt(std::string_view text);

// Removes a UTF-8 byte order mark, which RFC 8259 (section 8.1) allows a parser to ignore.
void remove_byte_order_mark(std::string& body);
// Refuses a body that is not UTF-8 text, and names its format if that is a known one. Errors: bad_body.
std::optional<RequestError> check_is_text(std::string_view body);
// Checks that `body` is exactly one UTF-8 JSON value and returns a view of it. Errors: bad_body.
RequestResult<JsonValue> body_value(std::string_view body);
// Like body_value(), for a body that must be an object.
RequestResult<JsonFields> body_fields(std::string_view body);

// Parses `new`, `all` and their aliases. Returns `fallback` if `text` is empty and nullopt if it is unknown.
std::optional<machine::Subscription::Mode> subscription_mode(std::string_view text,
                                                             machine::Subscription::Mode fallback);

}  // namespace queen::request
