// One MessagePack encoding for all commands and outcomes (docs/formats/commands.md). Boost.PFR enumerates the
// fields of each struct, so the order of fields, enumerators and variant alternatives is the format.
#include "machine/model/command_codec.h"

#include <fmt/format.h>

#include <boost/mp11/algorithm.hpp>
#include <boost/pfr/core.hpp>
#include <concepts>
#include <msgpack/null_visitor.hpp>
#include <msgpack/pack.hpp>
#include <msgpack/unpack.hpp>
#include <tuple>
#include <utility>

#include "machine/model/command_check.h"

namespace queen::machine {
namespace {

// The last enumerator of each enum. The decoder rejects higher values.
constexpr std::tuple kLastEnumerators{AckStatus::dlq,
                                      ColdRead::Kind::appends,
                                      DeadLetterReplayOutcome::Verdict::gone,
                                      KvKind::check,
                                      PushItemOutcome::Status::too_large,
                                      StreamsClaimOutcome::Status::missing,
                                      Subscription::Mode::timestamp,
                                      TimerOp::Kind::cancel,
                                      TimerOpOutcome::Status::absent,
                                      store::EphemeralPolicy::drop_oldest,
                                      store::QuotaKind::streams};

template <class T>
concept Enumeration = std::is_enum_v<T>;
template <class T>
concept Struct = std::is_aggregate_v<T>;

// Push and ack outcomes go to disk, one per message, so their usual forms are written as a single integer:
// the offset of a queued message, and these flags for an ack without an error.
constexpr std::uint8_t kAckSuccess = 1, kAckLeaseReleased = 2, kAckDlq = 4, kAckNoop = 8;
constexpr std::uint8_t kAckFlagsMax = kAckSuccess | kAckLeaseReleased | kAckDlq | kAckNoop;

class Packer {
 public:
  explicit Packer(Bytes& out) : stream_{out}, packer_(stream_) {}

  template <class... Values>
  void tuple(const Values&... values) {
    array(sizeof...(values));
    (put(values), ...);
  }

 private:
  struct Stream {
    Bytes& out;
    void write(const char* data, std::size_t size) { out.append(data, size); }
  };

  void array(std::size_t size) { packer_.pack_array(static_cast<std::uint32_t>(size)); }
  void bin(BytesView bytes) {
    const auto size = static_cast<std::uint32_t>(bytes.size());
    packer_.pack_bin(size).pack_bin_body(bytes.data(), size);
  }
  template <class T>
  void fields(const T& value) {
    array(boost::pfr::tuple_size_v<T>);
    boost::pfr::for_each_field(value, [this](const auto& field) { this->put(field); });
  }

  void put(bool value) { value ? packer_.pack_true() : packer_.pack_false(); }
  void put(std::signed_integral auto value) { packer_.pack_int64(value); }
  void put(std::unsigned_integral auto value) { packer_.pack_uint64(value); }
  void put(Enumeration auto value) { put(static_cast<std::uint64_t>(value)); }
  void put(const Struct auto& value) { fields(value); }
  void put(const Bytes& value) { bin(value); }
  void put(const Uuid& value) { bin(value.view()); }
  void put(const Hash128& value) { bin(value.view()); }
  void put(const Pid& value) { put(value.value); }
  // This is a second copy of a batch's frames, which the planner can do without.
  void put(const std::shared_ptr<const StoredPayload>&) { packer_.pack_nil(); }

  void put(const PushItemOutcome& item) {
    const auto& [status, offset, first_in_batch] = item;
    if (status != PushItemOutcome::Status::queued || first_in_batch) return fields(item);
    put(offset);
  }
  void put(const AckItemOutcome& item) {
    const auto& [success, error, lease_released, dlq, noop] = item;
    if (!error.empty()) return fields(item);
    put(success * kAckSuccess + lease_released * kAckLeaseReleased + dlq * kAckDlq + noop * kAckNoop);
  }

  template <class T>
  void put(const std::optional<T>& value) {
    if (value) return put(*value);
    packer_.pack_nil();
  }
  template <class T>
  void put(const std::vector<T>& values) {
    array(values.size());
    for (const T& value : values) put(value);
  }
  template <class Key, class Value>
  void put(const std::map<Key, Value>& values) {
    array(values.size());
    for (const auto& [key, value] : values) tuple(key, value);
  }
  template <class... Alternatives>
  void put(const std::variant<Alternatives...>& value) {
    std::visit([&](const auto& alternative) { this->tuple(value.index(), alternative); }, value);
  }

  Stream stream_;
  msgpack::packer<Stream> packer_;
};

// A scalar, or the start of an array whose elements follow it.
struct Token {
  enum class Type : std::uint8_t { nil, boolean, non_negative, negative, bin, array };
  Type type = Type::nil;
  std::uint32_t size = 0;   // of a bin or array
  std::uint64_t value = 0;  // for a bin, its position in the input
};

// Flattens a document. Unlike msgpack::unpack(), it does not throw, and it does not allocate for elements
// that an array announces but does not have.
class Tokenizer : public msgpack::null_visitor {
 public:
  Tokenizer(BytesView input, std::vector<Token>& tokens) : input_(input), tokens_(tokens) {}

  bool visit_nil() { return add({Token::Type::nil, 0, 0}); }
  bool visit_boolean(bool value) { return add({Token::Type::boolean, 0, value}); }
  bool visit_positive_integer(std::uint64_t value) { return add({Token::Type::non_negative, 0, value}); }
  bool visit_negative_integer(std::int64_t value) {
    return add({value < 0 ? Token::Type::negative : Token::Type::non_negative, 0,
                static_cast<std::uint64_t>(value)});
  }
  bool visit_bin(const char* data, std::uint32_t size) {
    return add({Token::Type::bin, size, size == 0 ? 0 : static_cast<std::uint64_t>(data - input_.data())});
  }
  bool start_array(std::uint32_t size) { return ++depth_ <= kDepthMax && add({Token::Type::array, size, 0}); }
  bool end_array() {
    --depth_;
    return true;
  }
  // The format does not use these types.
  bool visit_float32(float) { return false; }
  bool visit_float64(double) { return false; }
  bool visit_str(const char*, std::uint32_t) { return false; }
  bool visit_ext(const char*, std::uint32_t) { return false; }
  bool start_map(std::uint32_t) { return false; }

 private:
  static constexpr int kDepthMax = 16;

  bool add(Token token) {
    tokens_.push_back(token);
    return true;
  }

  BytesView input_;
  std::vector<Token>& tokens_;
  int depth_ = 0;
};

// Reads values from tokens. Like ByteReader, it remembers the first failure, and later reads yield nothing.
class Unpacker {
 public:
  Unpacker(BytesView input, const std::vector<Token>& tokens) : input_(input), tokens_(tokens) {}

  template <class... Values>
  void tuple(Values&... values) {
    require(array() == sizeof...(values));
    (get(values), ...);
  }
  bool ok() const { return ok_; }
  std::size_t tokens_read() const { return next_; }

 private:
  using Type = Token::Type;

  void require(bool holds) { ok_ = ok_ && holds; }
  bool next_is(Type type) const { return ok_ && next_ < tokens_.size() && tokens_[next_].type == type; }
  Token take(Type type) {
    require(next_is(type));
    return ok_ ? tokens_[next_++] : Token{};
  }
  std::size_t array() { return take(Type::array).size; }
  BytesView bin() {
    const Token token = take(Type::bin);
    return input_.substr(token.value, token.size);
  }
  void fixed_bin(std::array<std::uint8_t, 16>& value) {
    ByteReader reader(bin());
    value = reader.array<16>();
    require(reader.done());
  }
  std::uint64_t at_most(std::uint64_t max) {
    const std::uint64_t value = take(Type::non_negative).value;
    require(value <= max);
    return ok_ ? value : 0;
  }
  template <class T>
  void fields(T& value) {
    require(array() == boost::pfr::tuple_size_v<T>);
    boost::pfr::for_each_field(value, [this](auto& field) { this->get(field); });
  }

  void get(bool& value) { value = take(Type::boolean).value != 0; }
  template <std::integral T>
  void get(T& value) {
    if (!next_is(Type::negative)) {
      value = static_cast<T>(at_most(std::numeric_limits<T>::max()));
      return;
    }
    const auto negative = static_cast<std::int64_t>(take(Type::negative).value);
    require(std::in_range<T>(negative));
    value = static_cast<T>(negative);
  }
  template <Enumeration T>
  void get(T& value) {
    value = static_cast<T>(at_most(static_cast<std::uint64_t>(std::get<T>(kLastEnumerators))));
  }
  void get(Struct auto& value) { fields(value); }
  void get(Bytes& value) { value = bin(); }
  void get(Uuid& value) { fixed_bin(value.bytes); }
  void get(Hash128& value) { fixed_bin(value.canonical); }
  void get(Pid& value) { get(value.value); }
  void get(std::shared_ptr<const StoredPayload>&) { take(Type::nil); }

  void get(PushItemOutcome& item) {
    if (next_is(Type::array)) return fields(item);
    item.status = PushItemOutcome::Status::queued;
    get(item.offset);
  }
  void get(AckItemOutcome& item) {
    if (next_is(Type::array)) return fields(item);
    const std::uint64_t flags = at_most(kAckFlagsMax);
    item.success = (flags & kAckSuccess) != 0;
    item.lease_released = (flags & kAckLeaseReleased) != 0;
    item.dlq = (flags & kAckDlq) != 0;
    item.noop = (flags & kAckNoop) != 0;
  }

  template <class T>
  void get(std::optional<T>& value) {
    if (!next_is(Type::nil)) return get(value.emplace());
    take(Type::nil);
    value.reset();
  }
  // Does not reserve: an element can be hundreds of times larger than the byte that claims to be one.
  template <class T>
  void get(std::vector<T>& values) {
    for (std::size_t left = array(); left > 0 && ok_; --left) get(values.emplace_back());
  }
  template <class Key, class Value>
  void get(std::map<Key, Value>& values) {
    for (std::size_t left = array(); left > 0 && ok_; --left) {
      std::pair<Key, Value> element;
      tuple(element.first, element.second);
      require(values.empty() || values.rbegin()->first < element.first);
      values.insert(values.end(), std::move(element));
    }
  }
  template <class... Alternatives>
  void get(std::variant<Alternatives...>& value) {
    require(array() == 2);
    boost::mp11::mp_with_index<sizeof...(Alternatives)>(
        at_most(sizeof...(Alternatives) - 1),
        [&](auto index) { this->get(value.template emplace<index>()); });
  }

  BytesView input_;
  const std::vector<Token>& tokens_;
  std::size_t next_ = 0;
  bool ok_ = true;
};

// Decodes `bytes` as one array of `values`. `what` names it in an error.
template <class... Values>
Status unpack(std::string_view what, BytesView bytes, Values&... values) {
  std::vector<Token> tokens;
  Tokenizer tokenizer(bytes, tokens);
  std::size_t parsed = 0;
  if (!msgpack::parse(bytes.data(), bytes.size(), parsed, tokenizer) || parsed != bytes.size())
    return Error{Errc::invalid,
                 fmt::format("{}: malformed encoding near byte {} of {}", what, parsed, bytes.size())};
  Unpacker unpacker(bytes, tokens);
  unpacker.tuple(values...);
  if (unpacker.ok()) return {};
  return Error{Errc::invalid, fmt::format("{}: unexpected type, length or number near value {} of {}", what,
                                          unpacker.tokens_read(), tokens.size())};
}

}  // namespace

void encode_command(Bytes& out, const Command& command) {
  Packer(out).tuple(command.tenant, command.request_id, command.body);
}

Result<Command> decode_command(BytesView bytes) {
  Command command;
  Status status = unpack("command", bytes, command.tenant, command.request_id, command.body);
  if (status) status = detail::check_command(command);
  if (!status) return std::move(status).error();
  return command;
}

void encode_outcome(Bytes& out, const Outcome& outcome) {
  Packer(out).tuple(outcome.code, outcome.error, outcome.body);
}

Result<Outcome> decode_outcome(BytesView bytes) {
  Outcome outcome;
  if (Status status = unpack("outcome", bytes, outcome.code, outcome.error, outcome.body); !status)
    return std::move(status).error();
  return outcome;
}

}  // namespace queen::machine
