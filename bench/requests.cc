#include "requests.h"

#include <fmt/format.h>

#include "command_line.h"

namespace queen::bench {
namespace {

std::string post_as(std::string_view content_type, std::string_view path, std::string_view body) {
  return fmt::format(
      "POST {} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: {}\r\nContent-Length: {}\r\n\r\n{}", path,
      content_type, body.size(), body);
}

std::string little_endian(std::size_t value, int bytes) {
  std::string out;
  for (int i = 0; i < bytes; ++i) out.push_back(static_cast<char>(value >> (8 * i)));
  return out;
}

std::string with_length(std::string_view text, int length_bytes) {
  return little_endian(text.size(), length_bytes).append(text);
}

}  // namespace

std::string payload_of(int bytes, unsigned seed) {
  std::string out = fmt::format(R"({{"device":"meter-{:05}","kwh":{}.{:02},"state":"ok","trace":")",
                                seed % 99991, seed % 977, seed % 100);
  unsigned state = seed * 2654435761U + 1;
  while (static_cast<int>(out.size()) < bytes - 2) {
    state = state * 1664525U + 1013904223U;
    out.push_back("0123456789abcdefghijklmnopqrstuvwxyz"[(state >> 16) % 36]);
  }
  return out.substr(0, static_cast<std::size_t>(bytes) - 2) + "\"}";
}

std::string post_request(std::string_view path, std::string_view body) {
  return post_as("application/json", path, body);
}

// See docs/formats/wire.md.
std::string binary_push_request(std::string_view queue, int partition, std::string_view id,
                                const std::vector<std::string>& payloads) {
  std::string body = "QPB1\x06" + little_endian(1, 4) + with_length(queue, 2) +
                     with_length(fmt::format("p{}", partition), 2) + little_endian(payloads.size(), 4);
  for (const std::string& payload : payloads) body += with_length(id, 2) + with_length(payload, 4);
  return post_as("application/x-queen-push", "/api/v1/push", body);
}

std::string get_request(std::string_view target) {
  return fmt::format("GET {} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n", target);
}

std::string redis_command(const std::vector<std::string_view>& words) {
  std::string out = fmt::format("*{}\r\n", words.size());
  for (const auto word : words)
    out.append("$").append(std::to_string(word.size())).append("\r\n").append(word).append("\r\n");
  return out;
}

PushBuilder::PushBuilder(bool redis, std::string_view queue, int partition)
    : redis_(redis),
      item_prefix_(redis ? fmt::format("{}:p{}", queue, partition)
                         : fmt::format(R"("queue":"{}","partition":"p{}")", queue, partition)) {}

void PushBuilder::add(std::uint64_t id, std::string_view payload) {
  if (redis_)
    items_ += redis_command({"XADD", item_prefix_, "*", "id", fmt::format("{:016x}", id), "data", payload});
  else
    items_ += fmt::format(R"({}{{{},"transactionId":"{:016x}","payload":{}}})", items_.empty() ? "" : ",",
                          item_prefix_, id, payload);
}

std::string PushBuilder::finish() {
  return redis_ ? std::move(items_) : post_request("/api/v1/push", R"({"items":[)" + items_ + "]}");
}

void expect_status(std::string_view response, int status) {
  if (!response.starts_with(fmt::format("HTTP/1.1 {}", status))) fail(response);
}

std::vector<std::string> ack_fields(std::string_view response) {
  const auto next_field = [&](std::string_view prefix) {
    response.remove_prefix(std::min(response.find(prefix), response.size()));
    return response.substr(0, response.find('"', prefix.size()) + 1);
  };
  const auto lease = next_field(R"("leaseId":")");
  std::vector<std::string> out;
  for (std::string_view id; !(id = next_field(R"("transactionId":")")).empty();)
    out.push_back(fmt::format("{},{},{}", id, next_field(R"("partitionId":")"), lease));
  return out;
}

}  // namespace queen::bench
