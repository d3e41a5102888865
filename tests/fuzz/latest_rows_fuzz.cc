// Fuzzes the way from a message to the row of a latest table, and the parsers of its documents. Each line is
// a document, and also a message with its key before a tab.
#include "base/message_content.h"
#include "base/text.h"
#include "fuzz/column_checks.h"
#include "latest_format/change_reader.h"
#include "latest_format/row_key.h"
#include "latest_format/row_layout.h"
#include "latest_format/shapes.h"

namespace {

using namespace queen;
using namespace queen::latest;

template <class Document>
void check_document(std::string_view json, Result<Document> (*parse)(std::string_view)) {
  const auto parsed = parse(json);
  if (!parsed) return;
  const std::string encoded = encode(*parsed);
  const auto again = parse(encoded);
  INVARIANT(again && encode(*again) == encoded, "changed by storing it: {}", encoded);
}

machine::CheckedTable table_with_every_type() {
  machine::CheckedTable table;
  for (const char* type : {"boolean", "int", "long", "float", "double", "decimal", "decimal(38,9)", "date",
                           "timestamp", "timestamp_ntz", "string", "json"}) {
    table.columns.push_back({.name = type, .type = type});
    table.columns.push_back({.name = std::string(type) + "s", .type = type, .is_array = true});
  }
  return table;
}

Bytes file_with(const RowLayout& layout, const Change& change) {
  const auto writer = lake::PlainWriter::open(layout.schema()).value();
  const Status added = writer->add(RowEncoder(layout).encode(change));
  INVARIANT(added.has_value(), "{}", added.error().what);
  return writer->finish().value();
}

// A row gets other columns by being turned back into a change, so that must give the same row.
void check_row(const RowLayout& layout, const Change& change) {
  const Bytes file = file_with(layout, change);
  const auto rows = test::read_parquet_rows(file);
  INVARIANT(rows.has_value(), "Arrow rejects the file: {}", rows.error().what);

  auto decoder = RowDecoder::open(layout, file, RowDecoder::Part::whole).value();
  const Change decoded = decoder.read(0).value();
  INVARIANT(file_with(layout, decoded) == file, "{} gives another row than {}", decoded.fields,
            change.fields);
}

void check_changes(const Definition& definition, const ShapeOrigin& origin, std::span<const Bytes> payloads) {
  ShapeFinder shapes(definition, origin, std::nullopt);
  ChangeReader reader(definition, shapes.kind());
  std::vector<Bytes> changes;
  for (const Bytes& payload : payloads)
    reader.read({.partition = "p", .transaction_id = "t", .payload = payload}, [&](const Change& change) {
      INVARIANT(!key_part(change.key, 0).empty(), "a change has no key");
      INVARIANT(change.fields.empty() || is_json(change.fields), "the fields are {}", change.fields);
      if (!change.is_delete) shapes.add(change.fields);
      append_change(changes.emplace_back(), change);
    });

  const RowLayout layout = RowLayout::of(shapes.finish(1).shape, lake::Codec::snappy).value();
  Change earlier{.is_delete = true};
  for (const Bytes& encoded : changes) {
    ByteReader in(encoded);
    const Change change = read_change(in);
    Bytes storage;
    const Change whole = change.unchanged.empty() ? change : completed(change, earlier, storage);
    INVARIANT(whole.fields.empty() || is_json(whole.fields), "the completed fields are {}", whole.fields);

    if (!change.is_delete && !reader.removals().covers(change)) check_row(layout, whole);
    earlier = change;
  }
}

}  // namespace

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer calls it
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  constexpr std::size_t kMessagesMax = 4;
  std::string_view input(reinterpret_cast<const char*>(data), size);
  std::vector<Bytes> payloads;
  lake::Survey survey;

  while (!input.empty() && payloads.size() < kMessagesMax) {
    std::string_view line = fuzz::take_until(input, '\n');
    check_document(line, parse_request);
    check_document(line, parse_pointer);
    check_document(line, parse_state);
    INVARIANT(!parse_signed(line, "unknown"), "a signature was forged");

    MessageContent content;
    if (line.contains('\t')) content.key = fuzz::take_until(line, '\t');
    content.binary = !line.empty() && !(is_utf8(line) && is_json(line));
    if (line != "null") content.value = line;
    if (!content.binary && !content.is_null()) survey.add(line);
    payloads.push_back(content.encode());
  }

  static const machine::CheckedTable kSource = table_with_every_type();
  check_changes({.table = "t"}, {.source = &kSource}, payloads);

  sink::Committed history;
  history.columns = lake::infer_columns(fuzz::empty_automatic_tree(), survey);
  history.message_columns = true;
  check_changes({.key = KeyKind::key}, {.history = &history}, payloads);
  check_changes({.key = KeyKind::pointers, .pointers = {"/key"}}, {.history = &history}, payloads);
  return 0;
}
