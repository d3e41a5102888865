// Turns the messages of a queue into changes of rows (docs/reference/latest.md).
#pragma once

#include <string>
#include <vector>

#include "base/function_ref.h"
#include "lake/connect_envelope.h"
#include "lake/record_writer.h"
#include "latest_format/change.h"
#include "latest_format/documents.h"

namespace queen::latest {

// The first field of a source's row may have this key, which no column can. It lists the columns whose `null`
// is a JSON document.
inline constexpr std::string_view kJsonNullsStart = R"({"":)";
// In a row of Debezium, that field lists the columns for which the event had a placeholder.
inline constexpr std::string_view kPlaceholdersStart = R"({"":[)";

// Messages are untrusted, and may come in any order. Not thread-safe.
class ChangeReader {
 public:
  // The change is valid until this returns.
  using Add = FunctionRef<void(const Change&)>;

  ChangeReader(const Definition& definition, RowKind kind);

  // Calls `add` for each key that the message changes: none, one, or two if a row gets another key.
  void read(const lake::Record& record, Add add);

  // What the markers and truncations among the messages so far remove.
  const Removals& removals() const { return removals_; }
  // How many messages had no key, or were no event of this table.
  std::uint64_t keyless() const { return keyless_; }
  // How many events had a value that could not be decoded, so that their rows are unknown.
  std::uint64_t undecoded() const { return undecoded_; }
  // These two are empty for a source.
  const SchemaValues& schema_values() const { return schema_values_; }
  const EventTables& tables() const { return tables_; }

 private:
  bool read_source_event(BytesView json, Change change, Add add);
  void read_marker(const JsonValue& sweep, const JsonValue& key);
  bool is_moved(const JsonValue& key, const JsonValue& before);
  void count_schema_values(const lake::Record& record);
  void note_table(BytesView event);
  void assign_debezium_key(BytesView bytes, BytesView decoded);
  bool read_debezium_event(const lake::Record& record, Change change, Add add);
  void leave_out_placeholders(Change& change);
  bool read_message(const lake::Record& record, Change change, Add add);
  bool find_pointers(BytesView json);

  const KeyKind key_kind_;
  const RowKind row_kind_;
  const std::string table_json_;
  std::vector<std::vector<std::string>> pointers_;

  Removals removals_;
  std::uint64_t keyless_ = 0, undecoded_ = 0;
  SchemaValues schema_values_;
  EventTables tables_;
  std::string table_name_;

  // What the current change borrows from.
  Bytes key_, former_key_, fields_, unchanged_;
  lake::ConnectEnvelope value_envelope_, key_envelope_;
};

}  // namespace queen::latest
