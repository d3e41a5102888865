#include "postgres/source/pointer.h"

#include "wire/json.h"

namespace queen::postgres {

std::string encode_pointer(const Pointer& pointer) {
  return wire::to_json(pointer);
}

Result<Pointer> decode_pointer(std::string_view json) {
  return wire::from_json<Pointer>(json, "the pointer of a source");
}

}  // namespace queen::postgres
