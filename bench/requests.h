// Builds the requests of the load generators, and extracts from responses the little that they need.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace queen::bench {

// A JSON object of exactly `bytes` bytes that resembles an event: field names repeat, values vary.
std::string payload_of(int bytes, unsigned seed);

std::string get_request(std::string_view target);
std::string post_request(std::string_view path, std::string_view body);
// A push of one partition's messages in the binary encoding, which asks for a response of totals. Every
// transaction id is `id`.
std::string binary_push_request(std::string_view queue, int partition, std::string_view id,
                                const std::vector<std::string>& payloads);
std::string redis_command(const std::vector<std::string_view>& words);

// Messages for one partition, as an HTTP push or as pipelined XADD commands.
class PushBuilder {
 public:
  PushBuilder(bool redis, std::string_view queue, int partition);
  // The id is written as 16 hexadecimal digits.
  void add(std::uint64_t id, std::string_view payload);
  std::string finish();

 private:
  bool redis_;
  std::string item_prefix_, items_;
};

// Calls fail() unless `response` is an HTTP response with this status.
void expect_status(std::string_view response, int status);

// For each message in a pop response, the JSON fields that identify it in an ack, without braces.
std::vector<std::string> ack_fields(std::string_view response);

}  // namespace queen::bench
