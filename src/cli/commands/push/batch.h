// Encodes messages of one queue as a push request.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cli/framework/http_client.h"

namespace queen::cli {

// Names and ids are UTF-8 of at most 65,535 bytes, and the payload is one JSON value.
struct PushMessage {
  std::string_view partition, transaction_id, payload;
  std::string_view trace_id = {};  // needs PushEncoding::json
  std::uint64_t line = 0;          // for error messages
};

// The binary form (docs/formats/wire.md) costs the broker less, but has no trace ids.
enum class PushEncoding : bool { binary, json };

struct PushCounts {
  std::uint64_t queued = 0, duplicate = 0;
};

class PushBatch {
 public:
  PushBatch(std::string queue, PushEncoding encoding) : queue_(std::move(queue)), encoding_(encoding) {}

  void add(const PushMessage& message);
  std::size_t count() const { return count_; }
  std::size_t bytes() const { return body_.size(); }

  // Sends the messages, repeating the request if its outcome is unknown. Requires count() > 0, and leaves the
  // batch unusable. Errors: those of the client, naming the lines.
  Expected<PushCounts> send(HttpClient& client);

 private:
  void add_binary(const PushMessage& message);
  void add_json(const PushMessage& message);

  std::string queue_;
  PushEncoding encoding_;
  std::string body_;
  std::size_t count_ = 0;
  std::uint64_t first_line_ = 0, last_line_ = 0;
  std::string partition_;           // of the last group of the binary form
  std::size_t group_count_at_ = 0;  // the position of that group's message count
};

}  // namespace queen::cli
