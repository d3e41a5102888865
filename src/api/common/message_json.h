// Renders the payload of a stored message as JSON.
#pragma once

#include <string>

#include "base/text.h"
#include "broker/broker.h"

namespace queen::api {

inline void append_payload(std::string& out, const broker::Message& message) {
  if (message.null_payload) {
    out += "null";
  } else {
    out += message.payload;
  }
}

}  // namespace queen::api
