#include "wire/msgpack.h"

#include <fmt/format.h>

#include <msgpack/null_visitor.hpp>
#include <msgpack/pack.hpp>
#include <msgpack/unpack.hpp>

namespace queen::wire::detail {
namespace {

struct AppendingStream {
  Bytes& out;
  void write(const char* data, std::size_t size) { out.append(data, size); }
};

// Flattens a document. Unlike msgpack::unpack(), it does not throw, and it does not allocate for elements
// that an array announces but does not have.
class Tokenizer : public msgpack::null_visitor {
 public:
  Tokenizer(BytesView input, std::vector<MsgpackToken>& tokens) : input_(input), tokens_(tokens) {}

  bool visit_nil() { return add({MsgpackType::nil, 0, 0}); }
  bool visit_boolean(bool value) { return add({MsgpackType::boolean, 0, value}); }
  bool visit_positive_integer(std::uint64_t value) { return add({MsgpackType::non_negative, 0, value}); }
  bool visit_negative_integer(std::int64_t value) {
    return add({value < 0 ? MsgpackType::negative : MsgpackType::non_negative, 0,
                static_cast<std::uint64_t>(value)});
  }
  bool visit_bin(const char* data, std::uint32_t size) { return add_string(MsgpackType::bin, data, size); }
  bool visit_str(const char* data, std::uint32_t size) { return add_string(MsgpackType::str, data, size); }
  bool start_array(std::uint32_t size) { return ++depth_ <= kDepthMax && add({MsgpackType::array, size, 0}); }
  bool end_array() {
    --depth_;
    return true;
  }
  bool visit_float32(float) { return false; }
  bool visit_float64(double) { return false; }
  bool visit_ext(const char*, std::uint32_t) { return false; }
  bool start_map(std::uint32_t) { return false; }

 private:
  static constexpr int kDepthMax = 16;

  bool add(MsgpackToken token) {
    tokens_.push_back(token);
    return true;
  }
  bool add_string(MsgpackType type, const char* data, std::uint32_t size) {
    return add({type, size, size == 0 ? 0 : static_cast<std::uint64_t>(data - input_.data())});
  }

  BytesView input_;
  std::vector<MsgpackToken>& tokens_;
  int depth_ = 0;
};

}  // namespace

void append_token(Bytes& out, MsgpackToken token) {
  AppendingStream stream{out};
  msgpack::packer<AppendingStream> packer(stream);
  switch (token.type) {
    case MsgpackType::nil:
      packer.pack_nil();
      break;
    case MsgpackType::boolean:
      token.value != 0 ? packer.pack_true() : packer.pack_false();
      break;
    case MsgpackType::non_negative:
      packer.pack_uint64(token.value);
      break;
    case MsgpackType::negative:
      packer.pack_int64(static_cast<std::int64_t>(token.value));
      break;
    case MsgpackType::bin:
      packer.pack_bin(token.size);
      break;
    case MsgpackType::str:
      packer.pack_str(token.size);
      break;
    case MsgpackType::array:
      packer.pack_array(token.size);
      break;
  }
}

MsgpackTokens::MsgpackTokens(BytesView input) : input_(input) {
  Tokenizer tokenizer(input, tokens_);
  std::size_t parsed = 0;
  ok_ = msgpack::parse(input.data(), input.size(), parsed, tokenizer) && parsed == input.size();
  if (!ok_) malformed_at_ = parsed;
}

Status MsgpackTokens::status(std::string_view what) const {
  if (ok_) return {};
  if (malformed_at_)
    return Error{Errc::invalid, fmt::format("{}: malformed encoding near byte {} of {}", what, *malformed_at_,
                                            input_.size())};
  return Error{Errc::invalid, fmt::format("{}: unexpected type, length or number near value {} of {}", what,
                                          next_, tokens_.size())};
}

MsgpackToken MsgpackTokens::token(MsgpackType type) {
  require(next_is(type));
  return ok_ ? tokens_[next_++] : MsgpackToken{};
}

std::uint64_t MsgpackTokens::at_most(std::uint64_t max) {
  const std::uint64_t value = token(MsgpackType::non_negative).value;
  require(value <= max);
  return ok_ ? value : 0;
}

BytesView MsgpackTokens::string(MsgpackType type) {
  const MsgpackToken found = token(type);
  return input_.substr(found.value, found.size);
}

std::array<std::uint8_t, 16> MsgpackTokens::sixteen_bytes() {
  ByteReader reader(string(MsgpackType::bin));
  const auto bytes = reader.array<16>();
  require(reader.done());
  return bytes;
}

}  // namespace queen::wire::detail
