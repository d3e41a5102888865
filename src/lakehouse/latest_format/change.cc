#include "latest_format/change.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "json/reader.h"
#include "json/writer.h"
#include "latest_format/row_key.h"

namespace queen::latest {
namespace {

constexpr std::array kChangeTexts{&Change::key,        &Change::partition,      &Change::fields,
                                  &Change::unchanged,  &Change::transaction_id, &Change::payload,
                                  &Change::decoded_key};

// An encoded change is this, and then its texts. Only the process that wrote it reads it.
struct ChangeHead {
  Position position;
  std::int64_t ts = 0;
  std::uint64_t gen = 0, offset = 0;
  std::array<std::uint32_t, kChangeTexts.size()> text_bytes = {};
  std::uint32_t schema = 0, has_schema = 0, is_delete = 0;
};
static_assert(std::has_unique_object_representations_v<ChangeHead>, "padding would be stored");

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

std::size_t encoded_bytes(const Change& change) {
  std::size_t bytes = sizeof(ChangeHead);
  for (const auto text : kChangeTexts) bytes += (change.*text).size();
  return bytes;
}

void append_change(Bytes& out, const Change& change) {
  ChangeHead head{.position = change.position,
                  .ts = change.ts,
                  .gen = change.gen,
                  .offset = change.offset,
                  .schema = change.schema.value_or(0),
                  .has_schema = change.schema ? 1U : 0U,
                  .is_delete = change.is_delete ? 1U : 0U};
  for (std::size_t i = 0; i < kChangeTexts.size(); ++i)
    head.text_bytes[i] = static_cast<std::uint32_t>((change.*kChangeTexts[i]).size());

  out.append(reinterpret_cast<const char*>(&head), sizeof head);
  for (const auto text : kChangeTexts)
    if (!(change.*text).empty()) out += change.*text;
}

Change read_change(ByteReader& in) {
  ChangeHead head;
  if (const BytesView bytes = in.take(sizeof head); in.ok()) std::memcpy(&head, bytes.data(), sizeof head);

  Change change{.position = head.position,
                .is_delete = head.is_delete != 0,
                .ts = head.ts,
                .gen = head.gen,
                .offset = head.offset};
  if (head.has_schema != 0) change.schema = head.schema;
  for (std::size_t i = 0; i < kChangeTexts.size(); ++i) change.*kChangeTexts[i] = in.take(head.text_bytes[i]);
  return change;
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
