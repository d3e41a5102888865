// https://avro.apache.org/docs/1.12.0/specification/#binary-encoding
#include <bit>

#include "iceberg/avro/bridge/bridge.h"
#include "schema/detail/formats.h"
#include "schema/detail/input.h"
#include "wire/json.h"

namespace queen::schema {
namespace {

BOOST_DEFINE_ENUM_CLASS(AvroKind, null, boolean, integer, float32, float64, string, bytes, uuid, decimal,
                        big_decimal, date, time, timestamp, local_timestamp, symbol, array, map, choice,
                        record)

// A row of queen_avro_type_table().
struct AvroType {
  AvroKind kind = AvroKind::null;
  std::vector<std::string> names;       // of fields or symbols; they need no escapes
  std::vector<std::uint32_t> children;  // the rows of fields, branches or items
  std::optional<std::int64_t> size;     // of a `fixed`
  int precision = 0;
  int scale = 0;  // digits after the point, also of seconds
};
BOOST_DESCRIBE_STRUCT(AvroType, (), (kind, names, children, size, precision, scale))

class AvroReader {
 public:
  AvroReader(const std::vector<AvroType>& types, std::string_view& in, Output& out)
      : types_(types), in_(in), out_(out) {}

  bool value(std::uint32_t row, int depth) {
    if (!out_.has_room() || !out_.limit(depth <= kDepthMax)) return false;

    const AvroType& type = types_[row];
    switch (type.kind) {
      case AvroKind::null:
        out_.null();
        return true;
      case AvroKind::boolean:
        return boolean();
      case AvroKind::float32:
        return real<float, std::uint32_t>();
      case AvroKind::float64:
        return real<double, std::uint64_t>();
      case AvroKind::string:
        return text();
      case AvroKind::bytes:
        return binary(type);
      case AvroKind::decimal:
        return decimal(type);
      case AvroKind::big_decimal:
        return big_decimal();
      case AvroKind::uuid:
        return uuid();
      case AvroKind::symbol:
        return symbol(type);
      case AvroKind::choice:
        return choice(type, depth);
      case AvroKind::array:
        return array(type.children[0], depth + 1);
      case AvroKind::map:
        return map(type.children[0], depth + 1);
      case AvroKind::record:
        return record(type, depth + 1);
      default:
        return integer_or_moment(type);
    }
  }

 private:
  // Reads `size` bytes, or without a size, a length and that many bytes.
  static bool sized(std::string_view& in, std::string_view& bytes, std::optional<std::int64_t> size = {}) {
    return (size || read_zigzag(in, size.emplace())) &&
           read_bytes(in, static_cast<std::uint64_t>(*size), bytes);
  }

  bool index(std::size_t count, std::uint64_t& position) {
    if (!read_varint(in_, position)) return false;
    position = static_cast<std::uint64_t>(unzigzag(position));
    return position < count;
  }

  bool boolean() {
    std::uint64_t byte = 0;
    if (!read_fixed(in_, 1, byte) || byte > 1) return false;
    out_.boolean(byte == 1);
    return true;
  }

  template <class Real, class Bits>
  bool real() {
    std::uint64_t bits = 0;
    if (!read_fixed(in_, sizeof(Bits), bits)) return false;
    out_.real(std::bit_cast<Real>(static_cast<Bits>(bits)));
    return true;
  }

  bool text() {
    std::string_view bytes;
    return sized(in_, bytes) && out_.utf8(bytes);
  }

  bool binary(const AvroType& type) {
    std::string_view bytes;
    return sized(in_, bytes, type.size) && out_.binary(bytes);
  }

  bool decimal(const AvroType& type) {
    std::string_view unscaled;
    return sized(in_, unscaled, type.size) && out_.scaled(unscaled, type.scale);
  }

  // Unlike a decimal, each value has its own scale, which follows the digits.
  bool big_decimal() {
    std::string_view bytes, unscaled;
    std::int64_t scale = 0;
    return sized(in_, bytes) && sized(bytes, unscaled) && read_zigzag(bytes, scale) && bytes.empty() &&
           out_.scaled(unscaled, scale);
  }

  bool symbol(const AvroType& type) {
    std::uint64_t position = 0;
    return index(type.names.size(), position) && out_.utf8(type.names[position]);
  }

  // The depth does not grow: a union cannot contain a union, so this recurses only once.
  bool choice(const AvroType& type, int depth) {
    std::uint64_t branch = 0;
    return index(type.children.size(), branch) && value(type.children[branch], depth);
  }

  // A date or time that is out of range is written as its number.
  bool integer_or_moment(const AvroType& type) {
    std::int64_t number = 0;
    if (!read_zigzag(in_, number)) return false;
    if (type.kind == AvroKind::integer || !moment(type, number)) out_.number(number);
    return true;
  }

  bool uuid() {
    std::string_view bytes;
    Uuid id;
    if (!read_bytes(in_, id.bytes.size(), bytes)) return false;
    std::ranges::copy(bytes, id.bytes.begin());
    out_.uuid(id);
    return true;
  }

  // Returns false, and writes nothing, if `count` is out of range.
  bool moment(const AvroType& type, std::int64_t count) {
    constexpr std::int64_t kDaySeconds = 86'400, kSecondNanos = 1'000'000'000;
    if (type.kind == AvroKind::date) {
      if (count < kSecondsMin / kDaySeconds || count > kSecondsMax / kDaySeconds) return false;
      out_.moment(TimeForm::date, count * kDaySeconds, 0, 0);
      return true;
    }
    const std::int64_t unit = type.scale == 3 ? 1000 : type.scale == 6 ? 1'000'000 : kSecondNanos;
    const std::int64_t rest = count % unit, seconds = count / unit - (rest < 0 ? 1 : 0);
    const bool of_day = type.kind == AvroKind::time;
    if (seconds < (of_day ? 0 : kSecondsMin) || seconds > (of_day ? kDaySeconds - 1 : kSecondsMax))
      return false;
    const TimeForm dated = type.kind == AvroKind::timestamp ? TimeForm::instant : TimeForm::local;
    out_.moment(of_day ? TimeForm::time : dated, seconds,
                (rest < 0 ? rest + unit : rest) * (kSecondNanos / unit), type.scale);
    return true;
  }

  // A negative count is followed by the size of the block.
  template <class ReadItem>
  bool blocks(const ReadItem& read_item) {
    std::int64_t count = 0, size = 0;
    while (read_zigzag(in_, count) && (count >= 0 || read_zigzag(in_, size))) {
      if (count == 0) return true;
      for (; count != 0; count += count < 0 ? 1 : -1)
        if (!read_item()) return false;
    }
    return false;
  }

  bool array(std::uint32_t item, int depth) {
    out_.open('[');
    if (!blocks([&] { return value(item, depth); })) return false;
    out_.close(']');
    return true;
  }

  bool map(std::uint32_t item, int depth) {
    std::vector<Output::Entry> entries;
    std::string_view key;
    const auto read_value = [&] { return value(item, depth); };
    out_.open('{');
    return blocks([&] { return sized(in_, key) && out_.entry(entries, key, read_value); }) &&
           out_.close_map(entries);
  }

  bool record(const AvroType& type, int depth) {
    out_.open('{');
    for (std::size_t i = 0; i < type.names.size(); ++i) {
      out_.name(type.names[i]);
      if (!value(type.children[i], depth)) return false;
    }
    out_.close('}');
    return true;
  }

  const std::vector<AvroType>& types_;
  std::string_view& in_;
  Output& out_;
};

class AvroDecoder final : public Decoder {
 public:
  AvroDecoder(std::vector<AvroType> types, std::size_t table_bytes)
      : types_(std::move(types)), table_bytes_(table_bytes) {
    for (const AvroType& type : types_)
      if (type.kind == AvroKind::record)
        for (const std::string& name : type.names) count_field(name);
  }
  std::size_t memory_bytes() const override { return 8 * table_bytes_; }

 private:
  std::uint32_t root() const { return types_[0].children.back(); }
  bool write(std::string_view body, Output& out) const override {
    return AvroReader(types_, body, out).value(root(), 0) && body.empty();
  }
  void propose(std::string_view /*body*/, Proposal& proposal) const override { describe(root(), proposal); }

  void describe(std::uint32_t row, Proposal& proposal) const {
    using lake::ColumnType;
    const AvroType& type = types_[row];
    switch (type.kind) {
      case AvroKind::null:
      case AvroKind::bytes:
      case AvroKind::array:
      case AvroKind::map:
        return;
      case AvroKind::boolean:
        return proposal.column(ColumnType::boolean);
      case AvroKind::integer:
        return proposal.column(ColumnType::int64);
      case AvroKind::float32:
      case AvroKind::float64:
        return proposal.column(ColumnType::float64);
      case AvroKind::timestamp:
        return proposal.column(ColumnType::timestamp);
      case AvroKind::big_decimal:
        return proposal.column(ColumnType::decimal, lake::kDecimalDigitsMax, kProposedScale);
      case AvroKind::decimal:
        if (type.precision > lake::kDecimalDigitsMax) return proposal.column(ColumnType::string);
        return proposal.column(ColumnType::decimal, type.precision, type.scale);
      case AvroKind::choice: {
        auto branches = type.children;
        std::erase_if(branches,
                      [this](std::uint32_t branch) { return types_[branch].kind == AvroKind::null; });
        if (branches.size() == 1) describe(branches[0], proposal);
        return;
      }
      case AvroKind::record:
        for (std::size_t i = 0; i < type.names.size(); ++i)
          proposal.field(&type, type.names[i],
                         [this, child = type.children[i], &proposal] { describe(child, proposal); });
        return;
      default:
        return proposal.column(ColumnType::string);
    }
  }

  const std::vector<AvroType> types_;
  const std::size_t table_bytes_;
};

}  // namespace

Result<std::string> canonical_avro(const Document& document) {
  std::string texts;
  JsonWriter list(texts);
  list.open('[');
  for (const Reference& reference : document.references) list.text(reference.text);
  list.text(document.text).close(']');
  const AvroOutput output = queen_avro_type_table({texts.data(), texts.size()});
  std::string table(output.data, output.size);
  queen_avro_free(output);
  if (!output.ok) return Error{Errc::invalid, table};
  return table;
}

Compiled compile_avro(const Document& document) {
  const auto table = canonical_avro(document);
  if (!table) return table.error();
  auto types = wire::from_json<std::vector<AvroType>>(*table, "its types");
  if (!types) return types.error();
  return std::make_shared<const AvroDecoder>(std::move(*types), table->size());
}

}  // namespace queen::schema
