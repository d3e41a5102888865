// Turns a payload into the cells of its typed columns. Windows, merges and the check of an object all use
// this, and the result depends only on the payload, the key and the columns.
//
// Parquet stores each leaf of a tree as a column of its own, and a leaf inside a list has a cell for each
// element. Where a path ends early, the leaves below it get a NULL whose definition level says how far it
// went:
//
//   {"items":[{"sku":"a"},{},null]}      items.element.sku:  "a"   NULL  NULL
//                                        definition          4     3     2
//                                        repetition          0     1     1
//
// A value that its column cannot hold is a *misfit*. It is NULL and counted, and with a tree the row's
// `_misfits` names it: by its JSON pointer with `*` for positions in lists and keys of maps, or by that of
// its object and `/?` if it has no column. So a NULL that `_misfits` does not explain was absent or empty in
// the payload. If the misfit's field, or else the nearest field around it, has a text sibling, that gets the
// field's whole value.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/message_content.h"
#include "lake/columns.h"
#include "lake/connect_envelope.h"
#include "lake/typed/cell.h"
#include "lake/typed/ignored_paths.h"
#include "lake/typed/pointer_set.h"

namespace queen::lake {

// A larger payload fits no column.
inline constexpr std::size_t kParsedPayloadBytesMax = 16 << 20;

// Returns how many cells the lists and maps of a payload may have beyond their first elements. An empty
// object in a list takes three bytes, and a cell for each leaf. The list that exceeds the limit is a misfit,
// and so are the later ones.
std::size_t repeated_cells_max(std::size_t payload_bytes);

// Returns the text from which the column of a message's key is taken: the JSON that was decoded from the key,
// or else the key itself if it begins like an object. Any other key gives a text that is not JSON.
inline BytesView key_document(std::optional<BytesView> key, BytesView decoded_key) {
  if (!decoded_key.empty() || !key || key->empty()) return decoded_key;
  return key->starts_with('{') ? *key : "?";
}

// What the cells of a message come from.
struct MessageTexts {
  static MessageTexts of(const MessageContent& content, BytesView decoded, BytesView decoded_key) {
    if (!content.binary) return {.json = content.value, .key = content.key, .decoded_key = decoded_key};
    return {.json = decoded, .binary = content.value, .key = content.key, .decoded_key = decoded_key};
  }

  BytesView json;                        // the payload column's; empty for NULL
  std::optional<BytesView> binary = {};  // a value that is not JSON
  std::optional<BytesView> key;
  BytesView decoded_key;
};

// The ids of the schemas from which a row's payload and key were decoded.
struct RowSchemas {
  std::optional<std::uint32_t> value = {}, key = {};
  BytesView value_body = {}, key_body = {};  // what follows the id

  // The arguments are the bytes as they were produced, or empty if they were not decoded.
  static RowSchemas of(BytesView value, BytesView key);
};

// Not thread-safe.
class Extractor {
 public:
  // Whether a top-level field without a value gets its cells, which are NULLs with both levels 0.
  enum class AbsentFields : bool { emitted, omitted };
  // Requires validate_columns(columns). The leaves are numbered from `first_leaf` on.
  explicit Extractor(Columns columns, std::uint32_t first_leaf = 0,
                     AbsentFields absent = AbsentFields::emitted);
  Extractor(const Extractor&) = delete;
  Extractor& operator=(const Extractor&) = delete;

  // How many leaves the columns have, with `_misfits`.
  std::uint32_t leaves() const { return end_leaf_ - first_leaf_; }
  // Appends at least one cell to `row` for each leaf that is not omitted; those of one leaf are in order.
  // `payload` is the untrusted text of the payload column, or empty for NULL. The cells borrow from it and,
  // until the next call, from this object. `key` is that of key_document().
  void extract(BytesView payload, std::vector<LeafCell>& row, BytesView key = {}, RowSchemas schemas = {});
  // Like extract(). A binary value that was not decoded fits no column.
  void extract_message(const MessageTexts& message, std::vector<LeafCell>& row);
  // See RecordWriter::misfits().
  const std::vector<std::uint64_t>& misfits() const { return misfits_; }
  // Calls `observer` from now on with each value that the type of a column does not hold.
  using MisfitObserver = std::function<void(const Column&, const JsonValue&)>;
  void observe_misfits(MisfitObserver observer) { observer_ = std::move(observer); }

 private:
  struct Node {
    const Column* column = nullptr;
    std::size_t number = 0;  // its position in each_column()
    std::uint32_t first_leaf = 0, end_leaf = 0;
    std::int16_t definition = 0;  // the level at which its value is present
    std::int16_t repetition = 0;  // of a list or a map: the level at which a further element begins
    std::string path;             // as `_misfits` names it
    std::string path_of_others = {};
    bool is_replaced = false;  // it or a column around it has a successor
    bool has_successor = false;
    std::optional<std::size_t> text_sibling = {};  // among the fields of its struct; only the last of a chain
    bool is_emitted_with_field = false;            // of that sibling
    std::vector<Node> fields = {};
    // Of a struct: the pointers of its fields, then their aliases and handovers, and then the ignored keys.
    std::optional<PointerSet> pointers = {};
    // Among the pointers of the struct around it. `renamed_to` of its handovers follow the aliases.
    std::size_t first_alias = 0, end_alias = 0;

    bool is_renamed() const { return first_alias != end_alias || !column->handovers.empty(); }
  };

  void compile_fields(Node& parent, std::span<const Column> fields);
  void compile_pointers(Node& parent);
  static void link_text_siblings(Node& parent, std::span<const Column> fields);

  bool find_top_values(BytesView payload);
  void find_key(BytesView key);
  JsonValue value_of(const Node& parent, std::size_t field);
  bool owns_key(const Node& parent, const Node& node, std::string_view pointer) const;
  bool has_base64();
  Cell decoded_non_finite(const Column& column, const JsonValue& value);
  void name_misfit(std::string_view path);
  void report_unplaced(std::string_view path);
  bool has_other_values(const Node& node) const;
  void report_other_keys(const Node& node);

  // Each of these emits the cells of `node`. The first cell of each leaf gets the level `repetition`.
  void emit(Node& node, const JsonValue& value, std::int16_t repetition);
  void emit_row(BytesView key);
  void emit_field(Node& parent, std::size_t index, const JsonValue& value, std::int16_t repetition);
  bool emit_elements(Node& node, const JsonValue& value, std::int16_t repetition);
  bool emit_entries(Node& node, const JsonValue& value, std::int16_t repetition);
  void emit_nulls(const Node& node, int definition, std::int16_t repetition);
  void emit_misfits();
  void reject(std::vector<LeafCell>& row, BytesView key, RowSchemas schemas);
  void begin_row(std::vector<LeafCell>& row, BytesView payload, BytesView key, const RowSchemas& schemas);
  bool take_cells(const Node& node);

  const Columns columns_;
  const IgnoredPaths ignored_{columns_.overrides.ignored};
  const std::uint32_t first_leaf_;
  const AbsentFields absent_;
  std::uint32_t end_leaf_;
  Node root_;
  std::vector<std::uint64_t> misfits_;
  std::vector<std::size_t> renamed_fields_;  // the top-level ones with an alias or a handover
  // The positions of the column for the message's key, and of its successors.
  std::vector<std::size_t> key_fields_;
  // The position of the column that may have a copy of the message's key; see Announcement::key_in_payload.
  std::optional<std::size_t> key_copy_;
  bool expects_key_ = false;  // a key without a column is a misfit
  ConnectEnvelope value_envelope_, key_envelope_;
  MisfitObserver observer_;

  // The state of the current row.
  std::vector<LeafCell>* row_ = nullptr;
  std::vector<JsonValue> top_values_;  // for the fields of `root_`
  struct Part {
    std::optional<std::uint32_t> schema = {};  // 0 in an envelope of Kafka Connect
    BytesView body = {}, json = {};            // as it was produced, and as it was decoded
    std::optional<bool> has_base64 = {};       // unset until a binary column asks
  };
  Part value_, key_;
  Part* part_ = &value_;  // the one that is being read
  bool has_unplaced_ = false;
  bool has_unheld_ =
      false;  // a misfit since the last field began, which no successor or text sibling has taken
  StringArena arena_;
  std::size_t cells_left_ = 0;
  std::vector<std::string_view> misfit_paths_;
};

}  // namespace queen::lake
