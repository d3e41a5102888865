#include "postgres/pq/sink_rows.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"

namespace queen::postgres {
namespace {

constexpr int kTargetDimensionsMax = 6;           // PostgreSQL's limit for arrays
constexpr std::size_t kEventTableBytesMax = 127;  // two names of 63 bytes, and a dot

template <class... Args>
tl::unexpected<std::string> unusable(fmt::format_string<Args...> format, Args&&... args) {
  return tl::unexpected(fmt::format(format, std::forward<Args>(args)...));
}

Usable<SqlValue> storable_text(std::optional<std::string> text) {
  if (!text || text->find('\0') != std::string::npos || !is_utf8(*text))
    return unusable("has a NUL character or is not Unicode, which PostgreSQL cannot store as text");
  return text;
}

// A string loses its quotes, and anything else stays as it is written.
Usable<SqlValue> plain_text(const JsonValue& value) {
  if (value.is_null()) return SqlValue();
  if (value.kind == JsonKind::string) return storable_text(string_of(value));
  return SqlValue(value.text);
}

Usable<SqlValue> scalar_text(const JsonValue& value, const TargetColumn& column) {
  if (column.kind == TargetColumn::Kind::json && !value.is_null()) return SqlValue(value.text);
  return plain_text(value);
}

Usable<void> append_array_text(std::string& out, const JsonValue& array, const TargetColumn& column,
                               int dimension) {
  if (dimension > kTargetDimensionsMax) return unusable("has more than {} dimensions", kTargetDimensionsMax);
  JsonScanner scanner(array.text);
  scanner.enter_array();

  out += '{';
  for (JsonValue element; scanner.next_element() && scanner.value(element);) {
    if (out.back() != '{') out += column.delimiter;
    if (element.kind == JsonKind::array) {
      if (auto nested = append_array_text(out, element, column, dimension + 1); !nested) return nested;
      continue;
    }

    const auto text = scalar_text(element, column);
    if (!text) return tl::unexpected(text.error());
    append_array_element(out, *text);
  }
  out += '}';
  return {};
}

// The inverse of append_json_value(). A string for an array is the array's text form.
Usable<SqlValue> column_text(const JsonValue& value, const TargetColumn& column) {
  if (!column.is_array) return scalar_text(value, column);
  if (value.kind != JsonKind::array) return plain_text(value);

  std::string out;
  if (const auto appended = append_array_text(out, value, column, 1); !appended)
    return tl::unexpected(appended.error());
  return SqlValue(std::move(out));
}

// `kind` is not Kind::payload.
Usable<SqlValue> property_text(const SinkMessage& message, Param::Kind kind) {
  if (kind == Param::Kind::partition) return storable_text(message.partition->name);
  if (kind == Param::Kind::transaction_id) return storable_text(std::string(message.transaction_id));
  if (kind == Param::Kind::partition_id) return SqlValue(std::to_string(message.partition->pid));
  if (kind == Param::Kind::offset) return SqlValue(std::to_string(message.offset));

  std::string instant;
  append_iso_micros(instant, message.created_us);
  return SqlValue(std::move(instant));
}

Usable<SqlValue> metadata_text(const SinkMessage& message, Param::Kind kind, const TargetColumn& column) {
  if (kind != Param::Kind::payload) {
    auto text = property_text(message, kind);
    if (!text || column.kind != TargetColumn::Kind::json) return text;
    std::string quoted;
    append_json_string(quoted, **text);
    return SqlValue(std::move(quoted));
  }

  if (!message.is_binary && message.payload == "null" && !column.not_null) return SqlValue();
  if (column.kind == TargetColumn::Kind::bytes) return SqlValue("\\x" + hex_lower(message.payload));
  if (message.is_binary) return unusable("is binary, which needs a column of the type bytea");
  return SqlValue(message.payload);
}

Usable<SqlValue> parameter_text(const SinkMessage& message, const Param& param) {
  if (param.kind != Param::Kind::payload) return property_text(message, param.kind);
  if (message.is_binary) return unusable("needs a payload that is JSON, and this one is binary");
  if (param.path.empty()) return message.payload == "null" ? SqlValue() : SqlValue(message.payload);

  const auto value = value_at(message.payload, param.path);
  return value ? plain_text(*value) : SqlValue();
}

// Reads the columns of one message. After the first unusable value, `error` is set.
struct ColumnReader {
  const SinkMessage& message;
  const TargetTable& table;
  std::string error = {};

  void set(ColumnValues& values, std::size_t column, Usable<SqlValue> text) {
    if (text)
      values[column] = *std::move(text);
    else if (error.empty())
      error = fmt::format("the value for the column {} {}", table.columns[column].name, text.error());
  }

  // Returns the fields of `objects` that are columns, of which later ones win, and the metadata.
  ColumnValues read(std::initializer_list<const JsonValue*> objects) {
    ColumnValues values;
    for (const JsonValue* object : objects)
      if (object != nullptr) read_fields(*object, values);
    for (const auto& [column, kind] : table.metadata)
      set(values, column, metadata_text(message, kind, table.columns[column]));
    return values;
  }

  void read_fields(const JsonValue& object, ColumnValues& values) {
    JsonScanner scanner(object.text);
    scanner.enter_object();

    StringArena names;
    for (JsonValue name, value; scanner.next_field(name) && scanner.value(value);) {
      const auto found = table.by_name.find(view_of(name, names).value_or(""));
      if (found != table.by_name.end())
        set(values, found->second, column_text(value, table.columns[found->second]));
    }
  }

  ColumnValues key_of(const ColumnValues& values, std::string_view where) {
    ColumnValues key;
    for (const std::size_t column : table.key) {
      const auto found = values.find(column);
      if (found != values.end() && found->second)
        key.insert(*found);
      else if (error.empty())
        error = fmt::format("{} has no value for the key column {}", where, table.columns[column].name);
    }
    return key;
  }

  Usable<RowChange> result(RowChange change) {
    if (!error.empty()) return tl::unexpected(std::move(error));
    return change;
  }
};

std::optional<JsonValue> payload_object(const SinkMessage& message) {
  JsonValue value;
  if (message.is_binary || !JsonScanner(message.payload).value(value) || value.kind != JsonKind::object)
    return std::nullopt;
  return value;
}

Usable<RowChange> change_of_plain(const SinkMessage& message, SinkMode mode, const TargetTable& table) {
  const auto object = payload_object(message);
  const auto is_payload = [](const auto& entry) { return entry.second == Param::Kind::payload; };
  if (!object && std::ranges::none_of(table.metadata, is_payload))
    return unusable("the payload is not a JSON object, and `metadata` names no column for it");

  ColumnReader reader{.message = message, .table = table};
  RowChange change{.action = mode == SinkMode::append ? RowChange::Action::insert : RowChange::Action::upsert,
                   .values = reader.read({object ? &*object : nullptr})};
  if (change.values.empty() && reader.error.empty())
    return unusable("no field of the payload is a column of {}", table.name.text());

  reader.key_of(change.values, "the payload");
  return reader.result(std::move(change));
}

// The fields of a source's event. A pointer is null if the field is missing or has another type.
struct EventFields {
  const JsonFields& fields;

  const JsonValue* find(std::string_view name, JsonKind kind) const {
    const JsonValue* value = fields.find(name);
    return value != nullptr && value->kind == kind ? value : nullptr;
  }

  std::string text(std::string_view name) const {
    const JsonValue* value = find(name, JsonKind::string);
    return value != nullptr ? string_of(*value).value_or("") : "";
  }

  std::vector<JsonValue> list(std::string_view name) const {
    const JsonValue* value = find(name, JsonKind::array);
    return value != nullptr ? elements_of(*value).value_or(std::vector<JsonValue>())
                            : std::vector<JsonValue>();
  }
};

// In `after`, NULL and the document `null` look the same. The event lists the latter.
void restore_json_nulls(const EventFields& event, const TargetTable& table, ColumnValues& values) {
  for (const JsonValue& name : event.list("jsonNull")) {
    const auto found = table.by_name.find(string_of(name).value_or(""));
    if (found != table.by_name.end()) values[found->second] = "null";
  }
}

Usable<RowChange> change_of_event(const SinkMessage& message, const TargetTable& table) {
  const auto object = payload_object(message);
  const auto fields = object ? JsonFields::of(*object) : std::nullopt;
  if (!fields) return unusable("the payload is not a JSON object");

  const EventFields event{*fields};
  const std::string op = event.text("op");
  const JsonValue* key = event.find("key", JsonKind::object);
  const JsonValue* before = event.find("before", JsonKind::object);
  const JsonValue* after = event.find("after", JsonKind::object);
  RowChange change{.source_table = event.text("table")};
  const bool names_table = !change.source_table.empty() &&
                           change.source_table.size() <= kEventTableBytesMax &&
                           change.source_table.find('\0') == std::string::npos;
  const bool writes = (op == "c" || op == "r" || op == "u") && after != nullptr;
  if (!names_table || !(writes || op == "d" || op == "t"))
    return unusable("the payload is not an event of a source, with `op`, `table` and `after`");

  ColumnReader reader{.message = message, .table = table};
  if (!writes) {
    change.action = op == "d" ? RowChange::Action::remove : RowChange::Action::remove_all;
    if (op == "d") change.values = reader.key_of(reader.read({before, key}), "the event's `key`");
    return reader.result(std::move(change));
  }

  // A row without its large values must not be inserted. If it is missing, its `r` is yet to come.
  change.action = event.list("unchanged").empty() ? RowChange::Action::upsert : RowChange::Action::update;
  change.values = reader.read({key, after});
  restore_json_nulls(event, table, change.values);
  const ColumnValues new_key = reader.key_of(change.values, "the event");

  // This fails if the target's key is not in the source's replica identity, where a change of it would go
  // unseen.
  if (op == "u") change.old_key = reader.key_of(reader.read({key, before}), "the event's `key`");
  if (change.old_key == new_key) change.old_key.clear();
  return reader.result(std::move(change));
}

}  // namespace

Usable<RowChange> change_of(const SinkMessage& message, SinkMode mode, const TargetTable& table) {
  return mode == SinkMode::cdc ? change_of_event(message, table) : change_of_plain(message, mode, table);
}

Usable<SqlRow> parameters_of(const SinkMessage& message, std::span<const Param> params) {
  SqlRow out;
  for (const Param& param : params) {
    auto text = parameter_text(message, param);
    if (!text) return unusable("the parameter ${} {}", out.size() + 1, text.error());
    out.push_back(*std::move(text));
  }
  return out;
}

void append_array_element(std::string& out, const SqlValue& value) {
  if (!value) {
    out += "NULL";
    return;
  }

  out += '"';
  for (const char c : *value) {
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  out += '"';
}

}  // namespace queen::postgres
