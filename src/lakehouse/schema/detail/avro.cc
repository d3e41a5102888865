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
  int scale = 0;        // digits after the point, also of seconds
  bool narrow = false;  // an `int`
  std::string name;     // the full name of a record, or Kafka Connect's name for a primitive type
  std::vector<std::vector<std::string>> aliases;  // of each field

  // These are worked out once, for Form::logical.
  std::optional<lake::TimeCount> connect_time;
  bool is_variable_decimal = false;
  bool has_several_records = false;  // of a union

  // Returns what the numbers of this type count, if they are times.
  std::optional<lake::TimeCount> time_count(bool logical) const {
    using enum lake::TimeForm;
    if (kind == AvroKind::date) return lake::TimeCount{date, 0};
    if (kind == AvroKind::time) return lake::TimeCount{time, scale};
    if (kind == AvroKind::timestamp) return lake::TimeCount{instant, scale};
    if (kind == AvroKind::local_timestamp) return lake::TimeCount{local, scale};
    return logical ? connect_time : std::nullopt;
  }
};
BOOST_DESCRIBE_STRUCT(AvroType, (), (kind, names, children, size, precision, scale, narrow, name, aliases))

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
        return type.is_variable_decimal && out_.logical() ? variable_decimal() : record(type, depth + 1);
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

  // Debezium's record for such values has the scale first.
  bool variable_decimal() {
    std::string_view unscaled;
    std::int64_t scale = 0;
    return read_zigzag(in_, scale) && sized(in_, unscaled) && out_.scaled(unscaled, scale);
  }

  bool symbol(const AvroType& type) {
    std::uint64_t position = 0;
    return index(type.names.size(), position) && out_.utf8(type.names[position]);
  }

  // The depth does not grow: a union cannot contain a union, so this recurses only once.
  bool choice(const AvroType& type, int depth) {
    std::uint64_t branch = 0;
    if (!index(type.children.size(), branch)) return false;

    const AvroType& chosen = types_[type.children[branch]];
    const bool is_named = type.has_several_records && out_.logical() && chosen.kind == AvroKind::record &&
                          !chosen.is_variable_decimal;
    return is_named ? record(chosen, depth + 1, chosen.name) : value(type.children[branch], depth);
  }

  // A date or time that is out of range is written as its number.
  bool integer_or_moment(const AvroType& type) {
    std::int64_t number = 0;
    if (!read_zigzag(in_, number)) return false;
    const auto unit = type.time_count(out_.logical());
    if (const auto moment = unit ? lake::moment_of(*unit, number) : std::nullopt) {
      out_.moment(*moment);
    } else {
      out_.number(number);
    }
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

  bool record(const AvroType& type, int depth, std::string_view type_name = {}) {
    out_.open('{');
    if (!type_name.empty()) out_.name(kTypeKey).text(type_name);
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

// Its methods return nullopt for a type whose values are all `null`.
class AvroDescriber {
 public:
  using Described = std::optional<lake::Column>;
  AvroDescriber(const std::vector<AvroType>& types, Description& limits) : types_(types), limits_(limits) {}

  Described describe(std::uint32_t row) {
    const AvroType& type = types_[row];
    if (type.kind == AvroKind::null) return std::nullopt;
    if (type.kind == AvroKind::choice) return choice(type);
    if (type.is_variable_decimal && limits_.logical())
      return lake::schema_decimal(lake::kDecimalDigitsMax, lake::kVariableScale);
    if (type.kind == AvroKind::record) return limits_.nested(&type, [&] { return record(type); });
    if (type.kind != AvroKind::array && type.kind != AvroKind::map) return scalar(type);

    return limits_.nested(&type, [&]() -> Described {
      lake::Column contents = describe(type.children[0]).value_or(lake::schema_leaf(lake::ColumnType::json));
      return (type.kind == AvroKind::array ? lake::schema_list : lake::schema_map)(std::move(contents));
    });
  }

 private:
  lake::Column scalar(const AvroType& type) const {
    using enum lake::ColumnType;
    if (const auto unit = type.time_count(limits_.logical()))
      return lake::schema_leaf(lake::column_type_of(unit->form));
    switch (type.kind) {
      case AvroKind::boolean:
        return lake::schema_leaf(boolean);
      case AvroKind::integer:
        return lake::schema_leaf(type.narrow ? int32 : int64);
      case AvroKind::float32:
        return lake::schema_leaf(float32);
      case AvroKind::float64:
        return lake::schema_leaf(float64);
      case AvroKind::bytes:
        return lake::schema_leaf(binary);
      case AvroKind::decimal:
        return lake::schema_decimal(type.precision, type.scale);
      case AvroKind::big_decimal:
        return lake::schema_decimal(lake::kDecimalDigitsMax, lake::kVariableScale);
      default:
        return lake::schema_leaf(type.name == lake::kZonedTimestamp ? timestamp : string);
    }
  }

  Described record(const AvroType& type) {
    std::vector<lake::Column> fields;
    for (std::size_t i = 0; i < type.names.size() && limits_.take_part(); ++i)
      if (auto field = describe(type.children[i]))
        fields.push_back(lake::schema_field(type.names[i], *std::move(field), type.aliases.at(i)));
    return lake::schema_struct(std::move(fields));
  }

  Described choice(const AvroType& type) {
    const bool names_records = type.has_several_records && limits_.logical();
    Described all;
    for (std::size_t i = 0; i < type.children.size() && limits_.take_part(); ++i) {
      const AvroType& branch = types_[type.children[i]];
      if (names_records && branch.kind == AvroKind::record && branch.names.empty())
        continue;  // only its name
      auto one = describe(type.children[i]);
      if (one) all = all ? lake::schema_union(*std::move(all), *one) : *std::move(one);
    }
    if (!names_records) return all;

    lake::Column name = lake::schema_field(kTypeKey, lake::schema_leaf(lake::ColumnType::string));
    name.name = "type";
    const lake::Column named = lake::schema_struct({std::move(name)});
    return all ? lake::schema_union(*std::move(all), named) : named;
  }

  const std::vector<AvroType>& types_;
  Description& limits_;
};

class AvroDecoder final : public Decoder {
 public:
  AvroDecoder(std::vector<AvroType> types, std::size_t table_bytes)
      : types_(std::move(types)), table_bytes_(table_bytes) {
    const auto is_kind = [this](std::uint32_t row, AvroKind kind) { return types_[row].kind == kind; };
    for (AvroType& type : types_) {
      if (type.kind == AvroKind::integer) type.connect_time = lake::connect_time_count(type.name);
      if (type.kind != AvroKind::record) continue;
      for (const std::string& name : type.names) count_field(name);
      type.is_variable_decimal = type.name == lake::kVariableScaleDecimal && type.children.size() == 2 &&
                                 is_kind(type.children[0], AvroKind::integer) &&
                                 is_kind(type.children[1], AvroKind::bytes) && !types_[type.children[1]].size;
    }

    const auto is_object = [&](std::uint32_t row) {
      return is_kind(row, AvroKind::record) && !types_[row].is_variable_decimal;
    };
    for (AvroType& type : types_)
      type.has_several_records =
          type.kind == AvroKind::choice && std::ranges::count_if(type.children, is_object) > 1;
  }
  std::size_t memory_bytes() const override { return 8 * table_bytes_; }

 private:
  std::uint32_t root() const { return types_[0].children.back(); }
  bool write(std::string_view body, Output& out) const override {
    return AvroReader(types_, body, out).value(root(), 0) && body.empty();
  }
  std::optional<lake::Column> describe_body(std::string_view /*body*/, Description& limits) const override {
    return AvroDescriber(types_, limits).describe(root());
  }

  std::vector<AvroType> types_;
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
