// The conditions by which a consumer group or a search selects messages (docs/reference/filters.md).
//
// A filter has two spellings, which mean the same:
//
//   data.total >= 50 and headers.kind in ('paid', 'sent')
//   [{"field":"data.total","op":">=","value":50},["headers.kind","in",["paid","sent"]]]
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/message_content.h"
#include "base/request_error.h"
#include "json/reader.h"

namespace queen::query {

// Immutable, cheap to copy and thread-safe.
class Filter {
 public:
  static constexpr std::size_t kConditionsMax = 16, kValuesMax = 64, kLevelsMax = 16;

  // Reads either spelling. Errors: bad_where.
  static RequestResult<Filter> parse(std::string_view text);
  // The same for a field of a request, which is a string with either spelling, or the list itself.
  static RequestResult<Filter> parse(const JsonValue& field);

  // Returns the list, in a form that is the same for all spellings.
  const std::string& json() const;

  // A message matches if both of these return true. The second always does unless reads_messages().
  bool matches_place(std::string_view queue, std::string_view partition) const;
  bool matches_message(std::string_view transaction_id, const MessageContent& content) const;
  bool reads_messages() const;

 private:
  struct Parsed;
  explicit Filter(std::shared_ptr<const Parsed> parsed) : parsed_(std::move(parsed)) {}

  std::shared_ptr<const Parsed> parsed_;
};

}  // namespace queen::query
