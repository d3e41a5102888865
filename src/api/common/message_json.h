// Renders the payload of a stored message as JSON.
#pragma once

#include <string>

#include "base/text.h"
#include "broker/broker.h"

namespace queen::api {

// Appends the payload as it was pushed, or its encryption envelope if this node cannot decrypt it.
inline void append_payload(std::string& out, const broker::Message& message) {
  if (message.null_payload) {
    out += "null";
  } else {
    out += message.payload;
  }
}

// Like append_payload(), but writes an undecryptable payload as a JSON string, so that readers that copy
// messages, such as the S3 sink, cannot mistake the envelope for the payload.
inline void append_copied_payload(std::string& out, const broker::Message& message) {
  if (message.encrypted) {
    append_json_string(out, to_valid_utf8(message.payload));
  } else {
    append_payload(out, message);
  }
}

}  // namespace queen::api
