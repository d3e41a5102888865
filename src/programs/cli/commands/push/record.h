// Turns a line of `queenctl push` into a message.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cli/commands/push/batch.h"

namespace queen::cli {

struct RecordOptions {
  std::string queue = {}, partition = {}, trace_id = {};
  std::string partition_key = {};  // the path of the payload's field that names the partition
  std::string transaction_id = {};
  bool numbered = true;  // `transaction_id` is followed by the line's number; see ids.h
  bool wrapped =
      false;  // a line is an object with `data` or `payload`, whose other fields override these options
  std::string content_fields = {};  // as in PushMessage
};

// Returns the key, headers, timestamp and binary value that the JSON `object` has, as in PushMessage.
// `payload` is its JSON value, if any. Errors: invalid, where a broker would reject them.
Result<std::string> checked_content_fields(std::string_view object, std::string_view payload);

class RecordParser {
 public:
  explicit RecordParser(RecordOptions options) : options_(std::move(options)) {}

  // The message borrows from `text` and, until the next call, from this object. Errors: invalid, naming the
  // line.
  Result<PushMessage> parse(std::string_view text, std::uint64_t line);

 private:
  Status unwrap(std::string_view text, PushMessage& message);
  Status fill(std::string_view text, PushMessage& message);

  const RecordOptions options_;
  std::string partition_, transaction_id_, trace_id_, content_fields_;
};

}  // namespace queen::cli
