// Encoder of the binary pop response: docs/formats/wire.md. Its frames differ from those of the queue log.
#include <span>

#include "api/messages/pop.h"
#include "base/bytes.h"

namespace queen::api {
namespace {

// Appends a u32 length and then whatever `append_content` appends.
template <class Append>
void append_length_prefixed(Bytes& out, const Append& append_content) {
  append_le<std::uint32_t>(out, 0);
  const std::size_t start = out.size();
  append_content();
  store_le(&out[start - sizeof(std::uint32_t)], static_cast<std::uint32_t>(out.size() - start));
}

void append_wire_frame(Bytes& out, const broker::Message& message) {
  constexpr int kHasTraceId = 1, kHasProducer = 2;
  out += static_cast<char>((message.trace_id ? kHasTraceId : 0) | (message.producer_sub ? kHasProducer : 0));
  out += message.id.view();
  if (message.trace_id) out += message.trace_id->view();
  append_sized16(out, message.transaction_id);
  if (message.producer_sub) append_sized16(out, *message.producer_sub);
  if (!message.null_payload) out += message.payload;
}

void append_wire_record(Bytes& out, std::span<const broker::Message> messages) {
  append_le<std::uint64_t>(out, messages.front().offset);
  append_le<std::int64_t>(out, messages.front().ts_us);
  append_le(out, static_cast<std::uint32_t>(messages.size()));
  out += '\0';  // uncompressed
  append_length_prefixed(out, [&] {
    for (const broker::Message& message : messages)
      append_length_prefixed(out, [&] { append_wire_frame(out, message); });
  });
}

// A record holds consecutive messages with one timestamp.
std::vector<std::span<const broker::Message>> split_into_records(std::span<const broker::Message> messages) {
  std::vector<std::span<const broker::Message>> records;
  while (!messages.empty()) {
    std::size_t count = 1;
    while (count < messages.size() && messages[count].ts_us == messages[0].ts_us &&
           messages[count].offset == messages[0].offset + count)
      ++count;
    records.push_back(messages.first(count));
    messages = messages.subspan(count);
  }
  return records;
}

}  // namespace

std::string render_pop_frames(const PopEcho& echo, const broker::PopResponse& result,
                              std::string_view metadata) {
  Bytes out = "QPF1\x01";
  append_sized32(out, metadata);
  append_sized16(out, echo.queue);
  append_sized16(out, echo.commit_on_delivery ? std::string() : echo.lease_id.str());
  append_sized16(out, echo.group);
  append_le(out, static_cast<std::uint32_t>(result.parts.size()));
  for (const auto& [claim, read, over_budget] : result.parts) {
    append_le<std::uint64_t>(out, claim.pid.value);
    append_sized16(out, claim.partition);
    append_le<std::uint64_t>(out, claim.deliver_from);
    // The claim has been shortened if not all of its messages were read.
    append_le<std::uint64_t>(out, read.messages.empty() ? claim.last : read.messages.back().offset);
    append_le<std::uint32_t>(out, claim.delivery_attempt);
    const auto records = split_into_records(read.messages);
    append_le(out, static_cast<std::uint32_t>(records.size()));
    for (const auto record : records) append_wire_record(out, record);
  }
  return out;
}

}  // namespace queen::api
