#include "latest_format/change.h"

#include <algorithm>
#include <array>

#include "json/reader.h"
#include "json/writer.h"
#include "latest_format/row_key.h"

namespace queen::latest {
namespace {

constexpr std::array kChangeTexts{&Change::partition,      &Change::fields,  &Change::unchanged,
                                  &Change::transaction_id, &Change::payload, &Change::decoded_key};

JsonValue json_value_of(BytesView text) {
  JsonValue value;
  JsonScanner(text).value(value);
  return value;
}

std::vector<std::string> names_in(BytesView array) {
  std::vector<std::string> names;
  for (const JsonValue& name : elements_of(json_value_of(array)).value_or(std::vector<JsonValue>()))
    names.push_back(string_of(name).value_or(""));
  return names;
}

}  // namespace

void append_change(Bytes& out, const Change& change) {
  append_sized32(out, change.key);
  for (const std::uint64_t number : {change.position.first, change.position.second, change.position.third,
                                     static_cast<std::uint64_t>(change.ts), change.gen, change.offset})
    append_le(out, number);

  append_le<std::uint8_t>(out, change.is_delete ? 1 : 0);
  append_le<std::uint8_t>(out, change.schema ? 1 : 0);
  append_le(out, change.schema.value_or(0));
  for (const auto text : kChangeTexts) append_sized32(out, change.*text);
}

Change read_change(ByteReader& in) {
  Change change{.key = in.sized32()};
  for (std::uint64_t* number : {&change.position.first, &change.position.second, &change.position.third})
    *number = in.le<std::uint64_t>();
  change.ts = in.le<std::int64_t>();
  change.gen = in.le<std::uint64_t>();
  change.offset = in.le<std::uint64_t>();

  change.is_delete = in.boolean();
  const bool has_schema = in.boolean();
  if (const auto schema = in.le<std::uint32_t>(); has_schema) change.schema = schema;
  for (const auto text : kChangeTexts) change.*text = in.sized32();
  return change;
}

BytesView key_of_change(BytesView encoded) {
  return ByteReader(encoded).sized32();
}

Change completed(Change later, const Change& earlier, Bytes& storage) {
  const auto values = earlier.is_delete ? std::nullopt : JsonFields::of(json_value_of(earlier.fields));
  const std::vector<std::string> lacking = names_in(earlier.unchanged);

  // The added fields go last, in place of the closing brace.
  Bytes fields(later.fields.substr(0, later.fields.rfind('}'))), unchanged;
  for (const std::string& name : names_in(later.unchanged)) {
    if (const JsonValue* value = values ? values->find(name) : nullptr) {
      if (fields.contains('"')) fields += ',';
      JsonWriter(fields).key(name).raw(value->text);
    } else if (std::ranges::contains(lacking, name)) {
      unchanged += unchanged.empty() ? '[' : ',';
      append_json_string(unchanged, name);
    }
  }
  fields += '}';
  if (!unchanged.empty()) unchanged += ']';

  storage = fields + unchanged;
  later.fields = BytesView(storage).substr(0, fields.size());
  later.unchanged = BytesView(storage).substr(fields.size());
  return later;
}

bool Removals::covers(const Change& row) const {
  if (truncated_at && row.position < *truncated_at) return true;
  return std::ranges::any_of(ranges, [&row](const Range& range) {
    if (row.gen >= range.below_gen) return false;
    const Bytes ordinal = ordinal_of(key_part(row.key, range.part));
    return (!range.from || *range.from <= ordinal) && (!range.to || ordinal < *range.to);
  });
}

}  // namespace queen::latest
