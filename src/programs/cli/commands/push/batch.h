// Encodes messages of one queue for a push request.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "cli/framework/http_client.h"

namespace queen::cli {

// Names and ids are UTF-8 of at most 65,535 bytes, and the payload is one JSON value.
struct PushMessage {
  std::string_view partition, transaction_id, payload;
  std::string_view trace_id = {};        // needs PushEncoding::json
  std::uint64_t line = 0;                // for error messages
  std::string_view content_fields = {};  // from wire::append_content_fields(); needs PushEncoding::json
};

// The binary form (docs/formats/wire.md) costs the broker less, but has no trace ids.
enum class PushEncoding : bool { binary, json };

struct PushCounts {
  std::uint64_t queued = 0, duplicate = 0;
};

// Returns the queue's dedupWindowSeconds. Errors: those of the client, also if the queue does not exist.
Expected<std::int64_t> dedup_window_of(const Endpoint& endpoint, std::string_view queue, Retry retry);

class PushBatch {
 public:
  PushBatch(std::string queue, PushEncoding encoding) : queue_(std::move(queue)), encoding_(encoding) {}

  void add(const PushMessage& message);
  std::size_t count() const { return count_; }
  std::size_t bytes() const { return items_.size(); }
  std::uint64_t first_line() const { return first_line_; }

  // Sends the batches as one request, which is repeated if its outcome is unknown and the queue still
  // remembers its ids. Requires at least one batch, no empty one, and a single encoding. Errors: those of the
  // client, naming the lines.
  static Expected<PushCounts> send(HttpClient& client, std::span<const PushBatch> batches);

 private:
  void add_binary(const PushMessage& message);
  void add_json(const PushMessage& message);
  static std::string body_of(std::span<const PushBatch> batches);

  std::string queue_;
  PushEncoding encoding_;
  std::string items_;  // binary groups, or JSON items that are each followed by a comma
  std::size_t count_ = 0;
  std::uint32_t groups_ = 0;
  std::uint64_t first_line_ = 0, last_line_ = 0;
  std::string partition_;           // of the last group of the binary form
  std::size_t group_count_at_ = 0;  // the position of that group's message count
};

}  // namespace queen::cli
