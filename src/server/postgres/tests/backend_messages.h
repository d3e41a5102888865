// Builds the messages of a PostgreSQL server.
#pragma once

#include <string>

#include "base/bytes.h"

namespace queen::postgres::backend_messages {

inline Bytes header(char type, std::uint32_t body_bytes) {
  Bytes out(1, type);
  append_be(out, body_bytes + 4);
  return out;
}

inline Bytes message(char type, BytesView body = {}) {
  return header(type, static_cast<std::uint32_t>(body.size())).append(body);
}

inline Bytes authentication(std::uint32_t request, BytesView data = {}) {
  Bytes body;
  append_be(body, request);
  return message('R', body.append(data));
}

inline Bytes ready() {
  return message('Z', "I");
}

inline Bytes login() {
  return authentication(0) + ready();
}

inline Bytes parameter(const std::string& name) {
  return message('S', name + '\0' + "on" + '\0');
}

inline Bytes one_column(const std::string& name = "a") {
  return message('T', Bytes("\0\1", 2) + name + Bytes(19, '\0'));
}

inline Bytes row(BytesView value) {
  Bytes body("\0\1", 2);
  append_be(body, static_cast<std::uint32_t>(value.size()));
  return message('D', body.append(value));
}

inline Bytes copy_both() {
  return message('W', Bytes(3, '\0'));
}

}  // namespace queen::postgres::backend_messages
