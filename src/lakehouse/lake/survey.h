// Counts which kinds of values the payloads of a window have at each path, so that columns can be chosen for
// them (inference.h). The counts do not depend on the order of the payloads, unless a limit is reached.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "json/reader.h"
#include "lake/announcement.h"
#include "lake/columns.h"
#include "lake/connect_envelope.h"
#include "lake/open_decimals.h"
#include "lake/value_kinds.h"

namespace queen::lake {

// An object with more keys than this is a map, so further keys need not be told apart.
inline constexpr std::size_t kStructKeysMax = 256;
// An object with more keys than this is *odd*, like one whose keys look like data.
inline constexpr std::size_t kOrdinaryKeysMax = 128;

// Ids, dates, addresses and paths are keys of a map.
bool looks_like_data(std::string_view key);

// The values at one path. `null` is not counted.
struct Shape {
  std::array<std::uint64_t, kValueKinds> counts{};
  std::map<std::string, Shape, std::less<>> members;  // of the objects
  std::unique_ptr<Shape> further_members;  // all values under the keys that `members` has no room for
  std::unique_ptr<Shape> elements;         // of the arrays
  std::size_t narrowest = SIZE_MAX;        // the fewest keys of an object that has a value under its key
  bool key_is_data = false;                // its key looks like an id, a date or an address
  bool has_keys_of_data = false;           // most keys of one of the objects do
  std::uint64_t odd_rows = 0, last_odd_row = 0;  // those with an odd object here
  bool has_wide_objects = false;                 // one of them has more than kOrdinaryKeysMax keys
  std::size_t position = SIZE_MAX;               // the lowest that its key has in an object
  const Column* column = nullptr;  // that is expected to take them, unless it is a leaf without checks

  std::uint64_t count(ValueKinds kinds = {0xFFFF}) const;
  ValueKinds kinds() const;
  bool has_scalar() const;  // here or further down; without one, the values get no column
  void merge(const Shape& other);
  // Returns the values under all keys together, as a map has them.
  Shape all_members() const;
};

// Not thread-safe. Takes at most about 50 MiB.
class Survey {
 public:
  enum class Part : bool { value, key };  // of a message

  Survey() = default;
  explicit Survey(std::optional<Announcement> announcement, TreeRules rules = TreeRules::v2);

  // From now on, a key that has a column in `tree` is counted however many its object has. Its values are
  // also checked if the type is from a schema, because kinds do not show whether a number fits
  // `decimal(10,2)`. `tree` must outlive the calls of add().
  void expect(const Columns& tree);
  // Returns false if all values that were checked fit.
  bool may_have_misfits() const { return may_have_misfits_; }

  // `json` is untrusted. Only an object counts. Of one in Kafka Connect's envelope, the schema counts
  // instead.
  void add(BytesView json, Part part = Part::value);
  // Takes the description of a writer's schema (writer_schema.h), unless the survey has its fill of them.
  // Its `id` becomes that of the schema in its registry, or 0.
  void add_schema(Column schema, Part part, std::uint32_t id = 0);
  bool takes_schemas() const;

  // Counts rows of the table that are not surveyed, against which an odd object is weighed.
  void skip_rows(std::uint64_t rows) { skipped_rows_ += rows; }
  std::uint64_t skipped_rows() const { return skipped_rows_; }

  const std::vector<Column>& schemas() const { return schemas_; }  // structs, in the order of their arrival
  const std::optional<Announcement>& announcement() const { return announcement_; }
  const OpenDecimals& open_decimals() const { return open_decimals_; }
  TreeRules rules() const { return rules_; }
  const Shape& root() const { return root_; }
  std::uint64_t values() const { return values_; }  // at all paths together
  // Returns false if the payloads had too many paths, so that some were left out.
  bool complete() const { return complete_; }

 private:
  // Returns false for `null`.
  bool add_value(JsonScanner& scanner, Shape& shape, int depth);
  void add_members(JsonScanner& scanner, Shape& shape, int depth);
  Shape* member_of(Shape& shape, std::string_view key, std::size_t keys_max);
  Shape* part_of(std::unique_ptr<Shape>& part, const Column* column);
  const Column* field_for(const Shape& shape, std::string_view key) const;
  void check_type(const Column& column, ValueKind kind, const JsonValue& value);
  bool take_path();

  std::optional<Announcement> announcement_;
  OpenDecimals open_decimals_;
  TreeRules rules_ = TreeRules::v2;
  Shape root_;
  std::vector<Shape*> open_members_;  // those with a value in the objects that are being read
  std::uint64_t values_ = 0, rows_ = 0, skipped_rows_ = 0;
  std::size_t paths_ = 0;
  bool complete_ = true;

  std::span<const Column> expected_;
  bool may_have_misfits_ = false;

  std::vector<Column> schemas_;
  std::size_t schemas_taken_ = 0, schema_columns_ = 0;
  std::array<ConnectEnvelope, 2> envelopes_;  // by Part
  std::set<std::pair<Part, std::uint64_t>> envelope_schemas_;
};

}  // namespace queen::lake
