#include "latest_format/change_reader.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/hash.h"
#include "base/message_content.h"
#include "base/strings.h"
#include "base/text.h"
#include "json/pointer.h"
#include "json/writer.h"
#include "lake/typed/extractor.h"
#include "latest_format/row_key.h"
#include "machine/model/dead_letter_copy.h"
#include "sink_format/decoding/value_decoder.h"

namespace queen::latest {
namespace {

// The field that Debezium's topic router adds to each key, which keeps the rows of several tables apart.
constexpr std::string_view kTableInKey = R"("__dbz__physicalTableIdentifier")";

// What Debezium sends for a large value that an update has not changed, by the type of its column. Each may
// also be the only element of an array.
constexpr std::string_view kPlaceholderBytes =
    "[95,95,100,101,98,101,122,105,117,109,95,117,110,97,118,97,105,108,97,98,108,101,95,118,97,108,117,101]";
constexpr std::string_view kPlaceholders[] = {
    R"("__debezium_unavailable_value")",
    R"("X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==")",                             // bytea
    R"("b68a35a7-17ad-35b3-af2a-ae46edb4545a")",                                 // uuid[]
    R"({"__debezium_unavailable_value":"__debezium_unavailable_value"})",        // hstore as a map
    R"("{\"__debezium_unavailable_value\":\"__debezium_unavailable_value\"}")",  // hstore as JSON
    kPlaceholderBytes};

// Calls `visit(name, value)` for each field. Returns whether `json` is an object.
template <class Visit>
bool each_field(BytesView json, const Visit& visit) {
  JsonScanner scanner(json);
  scanner.enter_object();
  for (JsonValue name, value; scanner.next_field(name) && scanner.value(value);) visit(name, value);
  return scanner.done();
}

// The fields of an event of a source (docs/reference/connectors.md) or of Debezium.
struct EventFields {
  explicit EventFields(BytesView json) {
    is_object = each_field(json, [this](const JsonValue& name, const JsonValue& value) {
      if (JsonValue* field = find(name.unquoted())) *field = value;
    });
  }

  // Unlike a loop over a table, this compiles to comparisons of whole words.
  [[gnu::flatten]] JsonValue* find(std::string_view name) {
    if (name == "op") return &op;
    if (name == "table") return &table;
    if (name == "key") return &key;
    if (name == "after") return &after;
    if (name == "before") return &before;
    if (name == "lsn") return &lsn;
    if (name == "seq") return &seq;
    if (name == "gen") return &gen;
    if (name == "sweep") return &sweep;
    if (name == "unchanged") return &unchanged;
    if (name == "jsonNull") return &json_nulls;
    return nullptr;
  }

  bool is(char kind) const {
    return op.kind == JsonKind::string && op.unquoted().size() == 1 && op.unquoted().front() == kind;
  }
  bool has_row() const { return (is('c') || is('r') || is('u')) && after.kind == JsonKind::object; }

  bool is_object = false;
  JsonValue op, table, key, after, before, lsn, seq, gen, sweep, unchanged, json_nulls;
};

std::uint64_t count_in(const JsonValue& value) {
  return to_number<std::uint64_t>(value.text).value_or(0);
}

// For example "0/1A2B3C8".
std::uint64_t lsn_in(const JsonValue& value) {
  const BytesView text = value.kind == JsonKind::string ? value.unquoted() : "";
  const std::size_t slash = text.find('/');
  if (slash == BytesView::npos) return 0;
  return to_number<std::uint64_t>(text.substr(0, slash), 16).value_or(0) << 32 |
         to_number<std::uint64_t>(text.substr(slash + 1), 16).value_or(0);
}

// Returns false, and leaves `key` empty, unless `json` is an object with a field.
bool assign_key_of_fields(Bytes& key, BytesView json) {
  key.clear();
  if (!each_field(json, [&key](const JsonValue&, const JsonValue& value) { append_key_part(key, value); }))
    key.clear();
  return !key.empty();
}

BytesView content_of(BytesView json, lake::ConnectEnvelope& envelope) {
  return envelope.open(json) ? envelope.content() : json;
}

}  // namespace

ChangeReader::ChangeReader(const Definition& definition, RowKind kind)
    : key_kind_(definition.key), row_kind_(kind), table_json_(json_string(definition.table)) {
  for (const std::string& pointer : definition.pointers)
    pointers_.push_back(parse_json_pointer(pointer).value_or(std::vector<std::string>()));
}

void ChangeReader::read(const lake::Record& record, Add add) {
  if (row_kind_ != RowKind::source) count_schema_values(record);

  // A dead letter that is sent again is no new change of the database, and later ones may have been applied.
  if (row_kind_ != RowKind::message && record.transaction_id.starts_with(machine::kDeadLetterCopyPrefix))
    return;

  // Only the last part can order two partitions within one entry of the log, and any order will do.
  const Change change{.position = {.first = static_cast<std::uint64_t>(record.ts),
                                   .second = record.offset,
                                   .third = xxh3_64(record.partition)},
                      .partition = record.partition,
                      .ts = record.ts};

  const bool has_key = row_kind_ == RowKind::source
                           ? read_source_event(MessageContent::of(record.payload).json(), change, add)
                       : row_kind_ == RowKind::debezium ? read_debezium_event(record, change, add)
                                                        : read_message(record, change, add);
  if (!has_key) ++keyless_;
}

bool ChangeReader::read_source_event(BytesView json, Change change, Add add) {
  // A repair follows each TRUNCATE.
  const EventFields event(json);
  if (!event.is_object || event.table.text != table_json_) return false;
  if (event.is('t')) return true;
  if (event.sweep.kind == JsonKind::object) {
    read_marker(event.sweep, event.key);
    return true;
  }

  change.is_delete = event.is('d');
  if (!assign_key_of_fields(key_, event.key.text) || (!change.is_delete && !event.has_row())) return false;

  // A row that moves to another partition gives a delete and an insert with the same `seq`.
  change.gen = count_in(event.gen);
  change.position = {.first = change.gen, .second = lsn_in(event.lsn), .third = 2 * count_in(event.seq)};
  if (!change.is_delete && is_moved(event.key, event.before)) {
    Change removal = change;
    removal.key = former_key_;
    removal.is_delete = true;
    add(removal);
  }

  change.key = key_;
  if (!change.is_delete) {
    ++change.position.third;
    change.fields = event.after.text;
    if (event.unchanged.kind == JsonKind::array) change.unchanged = event.unchanged.text;
  }
  if (!change.is_delete && event.json_nulls.kind == JsonKind::array) {
    const BytesView rest = event.after.text.substr(1);
    fields_ =
        fmt::format("{}{}{}{}", kJsonNullsStart, event.json_nulls.text, rest.contains('"') ? "," : "", rest);
    change.fields = fields_;
  }
  add(change);
  return true;
}

// A marker for all rows removes nothing here, because the table then begins anew with the copy.
void ChangeReader::read_marker(const JsonValue& sweep, const JsonValue& key) {
  const auto at = [&sweep](std::vector<std::string> path) { return value_at_pointer(sweep.text, path); };
  const auto bound = [&at](const char* name) {
    return at({"range", name}).transform([](const JsonValue& value) {
      Bytes part;
      append_key_part(part, value);
      return ordinal_of(part);
    });
  };
  const auto column = at({"range", "column"});
  if (!column) return;

  // PostgreSQL requires the key of a partitioned table to have the columns that partition it.
  Removals::Range range{
      .below_gen = count_in(at({"below"}).value_or(JsonValue())), .from = bound("from"), .to = bound("to")};
  bool is_found = false;
  each_field(key.text, [&](const JsonValue& name, const JsonValue&) {
    is_found = is_found || name.text == column->text;
    if (!is_found) ++range.part;
  });
  if (is_found && !std::ranges::contains(removals_.ranges, range))
    removals_.ranges.push_back(std::move(range));
}

// Returns whether `before` has another key, which is then in `former_key_`.
bool ChangeReader::is_moved(const JsonValue& key, const JsonValue& before) {
  const auto old_values = before.kind == JsonKind::object ? JsonFields::of(before) : std::nullopt;
  if (!old_values) return false;

  bool is_whole = true;
  former_key_.clear();
  each_field(key.text, [&](const JsonValue& name, const JsonValue&) {
    const JsonValue* value = old_values->find(string_of(name).value_or(""));
    is_whole = is_whole && value != nullptr;
    if (is_whole) append_key_part(former_key_, *value);
  });
  return is_whole && former_key_ != key_;
}

void ChangeReader::count_schema_values(const lake::Record& record) {
  const auto count = [&](BytesView json) {
    ++(json.empty() ? schema_values_.undecoded : schema_values_.decoded);
    if (!json.empty()) schema_values_.digest += xxh3_64(json, record.offset);
  };

  ++schema_values_.messages;
  const MessageContent content = MessageContent::of(record.payload);
  if (content.binary && schema::framed_id(content.value)) count(record.decoded);
  if (sink::key_schema_id(content)) count(record.decoded_key);
}

// Each connector has some of these fields in its `source`.
void ChangeReader::note_table(BytesView event) {
  constexpr std::string_view kNameParts[] = {"name", "db", "keyspace", "schema", "table"};
  constexpr std::size_t kNameBytesMax = 512;
  static const std::string kPath[] = {"source"};

  table_name_.clear();
  each_field(value_at_pointer(event, kPath).value_or(JsonValue()).text,
             [&](const JsonValue& name, const JsonValue& value) {
               if (value.kind != JsonKind::string || !std::ranges::contains(kNameParts, name.unquoted()))
                 return;
               table_name_.append(table_name_.empty() ? "" : ".").append(value.unquoted());
             });
  if (!table_name_.empty()) tables_.add(to_valid_utf8(BytesView(table_name_).substr(0, kNameBytesMax)));
}

// The bytes of a key change with its schema, so its values count wherever they are known.
void ChangeReader::assign_debezium_key(BytesView bytes, BytesView decoded) {
  const BytesView json = decoded.empty() ? bytes : decoded;
  const BytesView document = is_utf8(json) ? content_of(json, key_envelope_) : "";
  if (assign_key_of_fields(key_, document)) return;

  // Without a schema, a key such as `1e2` may be any text.
  JsonValue value;
  if (document.data() != bytes.data() && JsonScanner(document).value(value)) {
    append_key_part(key_, value);
  } else {
    append_key_text(key_, bytes);
  }
}

bool ChangeReader::read_debezium_event(const lake::Record& record, Change change, Add add) {
  const MessageContent content = MessageContent::of(record.payload);
  const BytesView json = content.binary ? record.decoded : content.value;
  const BytesView document = content_of(json, value_envelope_);
  const EventFields event(document);
  if (event.is('t')) {
    note_table(document);
    removals_.truncated_at = std::max(removals_.truncated_at.value_or(Position()), change.position);
    return true;
  }

  if (!content.key) return false;
  assign_debezium_key(*content.key, record.decoded_key);
  change.key = key_;

  if (content.binary && json.empty()) {
    ++undecoded_;
    return true;
  }
  change.is_delete = document.empty() || document == "null" || event.is('d');
  if (!change.is_delete && !event.has_row()) return false;

  note_table(document);
  const BytesView key = record.decoded_key.empty() ? *content.key : record.decoded_key;
  tables_.has_plain_keys = tables_.has_plain_keys || !key.contains(kTableInKey);

  if (!change.is_delete) {
    change.fields = event.after.text;
    if (content.binary) change.schema = lake::RowSchemas::of(content.value, "").value;
    if (document.data() != json.data() && !change.schema) change.schema = 0;
    leave_out_placeholders(change);
  }
  add(change);
  return true;
}

void ChangeReader::leave_out_placeholders(Change& change) {
  if (std::ranges::none_of(kPlaceholders, [&change](BytesView one) { return change.fields.contains(one); }))
    return;

  fields_.clear();
  unchanged_.clear();
  JsonWriter fields(fields_), unchanged(unchanged_);
  fields.open('{');
  unchanged.open('[');
  each_field(change.fields, [&](const JsonValue& name, const JsonValue& value) {
    const auto elements = elements_of(value);
    const BytesView text = elements && elements->size() == 1 ? elements->front().text : value.text;
    if (std::ranges::contains(kPlaceholders, text)) {
      unchanged.raw(name.text);
    } else {
      fields.name(name.unquoted()).raw(value.text);
    }
  });
  fields.close('}');
  unchanged.close(']');

  if (unchanged_ == "[]") return;
  fields_.replace(0, 1, fmt::format("{}{}{}", kJsonNullsStart, unchanged_, fields_ == "{}" ? "" : ","));
  change.fields = fields_;
  change.unchanged = unchanged_;
}

bool ChangeReader::read_message(const lake::Record& record, Change change, Add add) {
  const MessageContent content = MessageContent::of(record.payload);
  key_.clear();
  if (key_kind_ == KeyKind::partition) append_key_text(key_, record.partition);
  if (key_kind_ == KeyKind::key && content.key) append_key_text(key_, *content.key);
  if (key_kind_ == KeyKind::pointers && !find_pointers(content.binary ? record.decoded : content.value))
    return false;
  if (key_.empty()) return false;

  change.key = key_;
  change.is_delete = content.is_null();
  if (!change.is_delete) {
    change.fields = record.decoded;
    change.offset = record.offset;
    change.transaction_id = record.transaction_id;
    change.payload = record.payload;
    change.decoded_key = record.decoded_key;
  }
  add(change);
  return true;
}

// Appends the values to `key_`. Returns false if one is absent or null.
bool ChangeReader::find_pointers(BytesView json) {
  const BytesView document = content_of(json, value_envelope_);
  return std::ranges::all_of(pointers_, [&](const std::vector<std::string>& tokens) {
    const JsonValue value = value_at_pointer(document, tokens).value_or(JsonValue());
    append_key_part(key_, value);
    return !value.is_null();
  });
}

}  // namespace queen::latest
