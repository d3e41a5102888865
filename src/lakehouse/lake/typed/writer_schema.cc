#include "lake/writer_schema.h"

#include <algorithm>
#include <ranges>
#include <set>

#include "base/strings.h"
#include "json/pointer.h"
#include "lake/successors.h"
#include "lake/typed/conversion.h"
#include "lake/typed/tree_edits.h"

namespace queen::lake {
namespace {

bool is_floating(const Column& column) {
  return column.type == ColumnType::float32 || column.type == ColumnType::float64;
}

bool is_integer(const Column& column) {
  return column.type == ColumnType::int32 || column.type == ColumnType::int64;
}

// Requires an integer or a decimal.
int whole_digits(const Column& column) {
  if (column.type == ColumnType::decimal) return column.precision - column.scale;
  return column.type == ColumnType::int32 ? 10 : 19;
}

// Returns the type that holds the values of two leaves, if there is one. It is text only if one of them is.
std::optional<Column> common_type(const Column& have, const Column& wanted) {
  using enum ColumnType;
  if (have.type == json || (have.type == string && wanted.type != json)) return schema_leaf(have.type);
  // A binary column could not tell a text such as "Oslo" from base64, and would store wrong bytes.
  if (have.type == binary && wanted.type == string) return schema_leaf(string);
  if (have.type == wanted.type && have.type != decimal) return schema_leaf(have.type);
  if (is_integer(have) && is_integer(wanted)) return schema_leaf(int64);

  const auto both = [&](auto is_one) { return is_one(have) && is_one(wanted); };
  if (both([](const Column& one) { return is_integer(one) || is_floating(one); }))
    return schema_leaf(float64);
  if (!both([](const Column& one) { return is_integer(one) || one.type == decimal; })) return std::nullopt;

  const int scale = std::max(have.scale, wanted.scale);
  const int precision = std::max(whole_digits(have), whole_digits(wanted)) + scale;
  return precision <= kDecimalDigitsMax ? std::optional(schema_decimal(precision, scale)) : std::nullopt;
}

// Returns the handover by which `column` has taken or given `pointer`, or null.
const Handover* handover_of(const Column& column, std::string_view pointer, bool is_taker) {
  const auto found = std::ranges::find_if(column.handovers, [&](const Handover& one) {
    return one.pointer == pointer && one.is_taker == is_taker;
  });
  return found != column.handovers.end() ? &*found : nullptr;
}

void add_handover(Column& column, Handover handover, bool is_taker) {
  handover.is_taker = is_taker;
  if (handover_of(column, handover.pointer, is_taker) == nullptr && column.handovers.size() < kHandoversMax)
    column.handovers.push_back(std::move(handover));
}

// In a tree, a tag can end with this and the id of the schema from which its column has its name. That tells
// an older version of the schema from a newer one.
constexpr char kNamedBy = '@';

std::string tag_of(const Column& column) {
  return column.inferred ? column.inferred->tag.substr(0, column.inferred->tag.find(kNamedBy)) : "";
}

// Returns 0 if that is not known. Requires an automatic column.
int naming_schema(const Column& column) {
  const std::string_view tag = column.inferred->tag;
  const std::size_t at = tag.find(kNamedBy);
  return at != tag.npos ? to_number<int>(tag.substr(at + 1)).value_or(0) : 0;
}

// Returns whether the chain that begins with `fields[first]` can go on as the column of `wanted`.
bool can_continue_as(std::span<const Column> fields, std::size_t first, const Column& wanted) {
  const Column& last = fields[chain_end(fields, first)];
  if (!last.inferred || fields[first].inferred->aliases.size() == kAliasesMax) return false;
  if (last.has_type_from(TypeSource::declaration)) return true;
  return last.is_leaf() && wanted.is_leaf() ? common_type(last, wanted).has_value()
                                            : last.type == wanted.type;
}

class SchemaAdoption {
 public:
  struct Rules {
    std::size_t successors = 0;  // how many may be added
    bool is_announced = false;
    int schema_id = 0;
    SchemaOf origin = SchemaOf::window;
  };
  SchemaAdoption(Columns& tree, std::size_t& leaves_left, const Rules& rules)
      : tree_(tree),
        leaves_left_(leaves_left),
        successors_left_(rules.successors),
        is_announced_(rules.is_announced),
        schema_id_(rules.schema_id),
        origin_(rules.origin) {}

  // `depth` is that of the fields; the top-level ones have 1.
  void adopt_fields(std::vector<Column>& fields, std::span<const Column> wanted, int depth) {
    Pointers own;
    for (const Column& field : wanted) own.insert(field.pointer);
    const ChainsByTag tags = chains_by_tag(fields);
    if (tree_.rules != TreeRules::v1) follow_tags(fields, wanted, tags, own, depth);
    ChainsByPointer chains = chains_by_pointer(fields);

    for (const Column& field : wanted) {
      if (field.pointer.size() > kPointerBytesMax) continue;
      auto first = find_by_pointer(fields, chains, field, own);
      if (first && precedes_handover(fields[*first], field.pointer, own)) continue;  // its column is dropped
      if (!first) first = rename_former_field(fields, former_chains(field, chains, tags), field, own, depth);
      if (first) {
        adopt_field(fields, *first, field, depth);
      } else if (auto added = admit(field, depth)) {
        first = fields.size();
        added->name =
            name_for_key(field.name.empty() ? key_of(field) : field.name, fields, depth == 1, tree_.rules);
        link_handovers(fields, *added);
        give_new_ids(fields.emplace_back(*std::move(added)), tree_);
      } else {
        continue;
      }

      chains[field.pointer] = *first;
      for (const std::string& alias : field.inferred->aliases)
        if (!own.contains(alias) && !chains.contains(alias) && add_alias(fields, *first, alias))
          chains[alias] = *first;
    }
  }

 private:
  using Pointers = std::set<std::string_view>;
  using ChainsByTag = std::map<std::string, std::size_t>;
  using Moves = std::map<std::string, std::size_t>;  // a key of this schema, and the chain that is to read it

  // Of the chains with one tag, the newest counts.
  static ChainsByTag chains_by_tag(std::span<const Column> fields) {
    ChainsByTag chains;
    for (std::size_t i = 0; i < fields.size(); ++i)
      if (fields[i].replaces == 0 && fields[i].inferred && !fields[i].inferred->tag.empty())
        chains[tag_of(fields[i])] = i;
    return chains;
  }

  // Returns the chains that may hold `wanted` under another name.
  static std::set<std::size_t> former_chains(const Column& wanted, const ChainsByPointer& chains,
                                             const ChainsByTag& tags) {
    std::set<std::size_t> former;
    if (const auto found = tags.find(wanted.inferred->tag); found != tags.end()) former.insert(found->second);
    for (const std::string& alias : wanted.inferred->aliases)
      if (const auto found = chains.find(alias); found != chains.end()) former.insert(found->second);
    return former;
  }

  bool is_done(const Handover* handover, const Pointers& own) const {
    return handover != nullptr && handover->is_done(own.contains(handover->renamed_to), schema_id_);
  }
  // Returns whether this schema is from before `column` took `pointer`, or from after it gave that away.
  bool precedes_handover(const Column& column, std::string_view pointer, const Pointers& own) const {
    const Handover* taken = handover_of(column, pointer, true);
    return taken != nullptr && !is_done(taken, own);
  }
  bool follows_handover(const Column& column, std::string_view pointer, const Pointers& own) const {
    return is_done(handover_of(column, pointer, false), own);
  }

  // Gives a new column its side of the handovers that its siblings know of. That of a renamed field is new if
  // it has been ignored for a while.
  static void link_handovers(std::span<const Column> siblings, Column& added) {
    for (const Column& sibling : siblings) {
      for (const Handover& handover : sibling.handovers) {
        if (!handover.is_taker && handover.pointer == added.pointer) add_handover(added, handover, true);
        if (!handover.is_taker || handover.renamed_to != added.pointer) continue;

        add_handover(added, handover, false);
        std::vector<std::string>& aliases = added.inferred->aliases;
        if (!std::ranges::contains(aliases, handover.pointer) && aliases.size() < kAliasesMax)
          aliases.push_back(handover.pointer);
      }
    }
  }

  // If a schema has a field's former name again beside its new one, the former name is another field now. The
  // alias stays for the rows of earlier schemas. The first rules cannot tell those apart, and move their
  // values.
  std::optional<std::size_t> find_by_pointer(std::vector<Column>& fields, const ChainsByPointer& chains,
                                             const Column& wanted, const Pointers& own) {
    const auto found = chains.find(wanted.pointer);
    if (found == chains.end()) return std::nullopt;

    if (precedes_handover(fields[found->second], wanted.pointer, own) ||
        follows_handover(fields[found->second], wanted.pointer, own)) {
      const auto owner = std::ranges::find_if(fields, [&](const Column& one) {
        return one.replaces == 0 &&
               std::ranges::contains(one.handovers, wanted.pointer, &Handover::pointer) &&
               !precedes_handover(one, wanted.pointer, own) && !follows_handover(one, wanted.pointer, own);
      });
      if (owner != fields.end()) return owner - fields.begin();
      if (follows_handover(fields[found->second], wanted.pointer, own)) return std::nullopt;
      return found->second;
    }

    const std::string& pointer = fields[found->second].pointer;
    const std::string& tag = wanted.inferred->tag;
    const auto& known = fields[found->second].inferred;
    const bool has_other_tag = tree_.rules != TreeRules::v1 && known && !tag.empty() && !known->tag.empty() &&
                               tag_of(fields[found->second]) != tag;
    const bool has_both_keys =
        own.contains(pointer) && !precedes_handover(fields[found->second], pointer, own);
    if (!known || pointer == wanted.pointer || !(has_both_keys || has_other_tag)) return found->second;
    if (tree_.rules != TreeRules::v1) {
      const Handover handover{wanted.pointer, pointer, schema_id_};
      each_in_chain(fields, found->second, [&](Column& column) { add_handover(column, handover, false); });
      return std::nullopt;
    }

    each_in_chain(fields, found->second, [&](Column& column) {
      if (column.inferred) std::erase(column.inferred->aliases, wanted.pointer);
    });
    tree_.fill_before = tree_.revision;
    return std::nullopt;
  }

  std::optional<std::size_t> rename_former_field(std::vector<Column>& fields,
                                                 const std::set<std::size_t>& candidates,
                                                 const Column& wanted, const Pointers& own, int depth) const {
    const Inferred& names = *wanted.inferred;
    const auto is_own = [&own](const std::string& pointer) { return own.contains(pointer); };
    for (const std::size_t first : candidates) {
      const Column& column = fields[first];
      // The alias of a field that was renamed before `column` took its key does not mean `column`.
      const Handover* taken = handover_of(column, column.pointer, true);
      if (!column.inferred || (taken != nullptr && taken->renamed_to == wanted.pointer)) continue;
      const bool is_named = (!names.tag.empty() && tag_of(column) == names.tag && !is_older_than(column)) ||
                            std::ranges::count(names.aliases, column.pointer) > 0;
      if (!is_named || is_own(column.pointer) || std::ranges::any_of(column.inferred->aliases, is_own))
        continue;
      if (!can_continue_as(fields, first, wanted)) continue;

      rename_chains(fields, {{wanted.pointer, first}}, depth);
      return first;
    }
    return std::nullopt;
  }

  // The former pointers become aliases. All names are given up first, because the chains may exchange them.
  void rename_chains(std::vector<Column>& fields, const Moves& moves, int depth) const {
    std::map<std::size_t, std::size_t> text_siblings;
    for (const std::size_t first : moves | std::views::values) {
      if (const auto text = text_sibling_of(fields, fields[first])) text_siblings[first] = *text;
      fields[first].name.clear();
    }
    for (const std::size_t text : text_siblings | std::views::values) fields[text].name.clear();

    for (const auto& [pointer, first] : moves) {
      add_alias(fields, first, std::string(fields[first].pointer));
      each_in_chain(fields, first, [&](Column& one) {
        one.pointer = pointer;
        if (one.inferred) one.inferred->tag = named_by_this_schema(tag_of(one));
      });
      fields[first].name = name_for_key(key_of(fields[first]), fields, depth == 1, tree_.rules);
    }

    for (const auto& [first, text] : text_siblings) {
      fields[text].pointer = fields[first].pointer;
      fields[text].name = name_for(fields[first].name, fields, depth == 1, suffix_for(fields[text]));
    }
  }

  std::string named_by_this_schema(const std::string& tag) const {
    const bool is_recorded = !tag.empty() && schema_id_ > 0 && tree_.rules != TreeRules::v1;
    return is_recorded ? tag + kNamedBy + std::to_string(schema_id_) : tag;
  }

  bool precedes_naming_of(const Column& column) const {
    return schema_id_ > 0 && column.inferred && schema_id_ < naming_schema(column);
  }
  // Returns whether this is an older version than the one that named the automatic `column`. Without ids, the
  // version that a window brings counts as the newer one.
  bool is_older_than(const Column& column) const {
    if (schema_id_ > 0 && naming_schema(column) > 0) return precedes_naming_of(column);
    return origin_ == SchemaOf::older_rows && column.since < tree_.revision;
  }

  // Lets each chain read the key that its tag has in this schema, even if another chain has that key in other
  // versions. Where that would leave two chains with one pointer, the fields are found by their names.
  void follow_tags(std::vector<Column>& fields, std::span<const Column> wanted, const ChainsByTag& tags,
                   const Pointers& own, int depth) {
    Moves former_keys, new_keys;
    Pointers of_new_fields;
    for (const Column& field : wanted) {
      if (field.inferred->tag.empty() || field.pointer.size() > kPointerBytesMax) continue;
      const auto tagged = tags.find(field.inferred->tag);
      if (tagged == tags.end()) {
        of_new_fields.insert(field.pointer);
        continue;
      }

      const Column& column = fields[tagged->second];
      const std::vector<std::string>& aliases = column.inferred->aliases;
      const auto reads_too = [&](const std::string& alias) {
        return own.contains(alias) && !follows_handover(column, alias, own);
      };
      if (column.pointer == field.pointer || std::ranges::contains(aliases, field.pointer)) {
        if (precedes_naming_of(column)) correct_handover(fields, column, field.pointer, own);
      } else if (can_continue_as(fields, tagged->second, field) && std::ranges::none_of(aliases, reads_too)) {
        (is_older_than(column) ? former_keys : new_keys)[field.pointer] = tagged->second;
      }
    }

    if (!former_keys.empty()) take_former_keys(fields, std::move(former_keys), own);
    if (!new_keys.empty()) take_new_keys(fields, std::move(new_keys), of_new_fields, own, depth);
  }

  // For a schema that is older than the names of these chains.
  void take_former_keys(std::vector<Column>& fields, Moves moves, const Pointers& own) {
    const ChainsByPointer chains = chains_by_pointer(fields);
    const auto is_blocked = [&](const Moves::value_type& move) {
      const Column& column = fields[move.second];
      if (own.contains(column.pointer) && !moves.contains(column.pointer)) return true;
      const auto taken = chains.find(move.first);
      if (taken == chains.end()) return false;

      const Column& taker = fields[taken->second];
      return taker.pointer != move.first || handover_of(taker, move.first, true) != nullptr ||
             !precedes_naming_of(taker) || !precedes_naming_of(column);
    };
    while (std::erase_if(moves, is_blocked) > 0) continue;

    for (const auto& [key, first] : moves) {
      add_alias(fields, first, key);
      if (origin_ == SchemaOf::older_rows && fields[first].since < tree_.revision) {
        tree_.fill_before = tree_.revision;
        fields[first].lacks_values = true;
      }

      const auto taken = chains.find(key);
      if (taken == chains.end()) continue;

      const std::string& present = fields[first].pointer;
      const Handover handover{key, own.contains(present) ? "" : present, schema_id_ + 1};
      each_in_chain(fields, first, [&](Column& one) { add_handover(one, handover, false); });
      each_in_chain(fields, taken->second, [&](Column& one) { add_handover(one, handover, true); });
    }
  }

  // For a schema that is newer than the names of these chains. A new field gets its side of a handover from
  // link_handovers().
  void take_new_keys(std::vector<Column>& fields, Moves moves, const Pointers& of_new_fields,
                     const Pointers& own, int depth) const {
    const ChainsByPointer chains = chains_by_pointer(fields);
    const auto is_blocked = [&](const Moves::value_type& move) {
      const std::string& former = fields[move.second].pointer;
      if (own.contains(former) && !moves.contains(former) && !of_new_fields.contains(former)) return true;
      const auto taken = chains.find(move.first);
      if (taken == chains.end()) return false;

      // Without a naming schema, older objects may have the rows of this version under their names.
      const Column& giver = fields[taken->second];
      return giver.pointer != move.first ||
             !std::ranges::contains(moves | std::views::values, taken->second) || schema_id_ == 0 ||
             naming_schema(giver) == 0 || naming_schema(fields[move.second]) == 0;
    };
    while (std::erase_if(moves, is_blocked) > 0) continue;

    for (const auto& [key, first] : moves) {
      const Handover handover{fields[first].pointer, chains.contains(key) ? "" : key, schema_id_};
      if (!own.contains(handover.pointer)) continue;
      each_in_chain(fields, first, [&](Column& one) { add_handover(one, handover, false); });
      if (const auto taker = moves.find(handover.pointer); taker != moves.end())
        each_in_chain(fields, taker->second, [&](Column& one) { add_handover(one, handover, true); });
    }
    rename_chains(fields, moves, depth);
  }

  // The first schema of a handover is only known to lie between two versions. This one, in which `key` means
  // `column`, may lie there too.
  void correct_handover(std::vector<Column>& fields, const Column& column, const std::string& key,
                        const Pointers& own) const {
    const bool is_taker = precedes_handover(column, key, own);
    if (!is_taker && !follows_handover(column, key, own)) return;
    const int former = handover_of(column, key, is_taker)->first_schema;
    const int corrected = is_taker ? schema_id_ : std::max(former, schema_id_ + 1);

    for (Column& sibling : fields)
      for (Handover& handover : sibling.handovers)
        if (handover.pointer == key && handover.first_schema == former) handover.first_schema = corrected;
  }

  static bool add_alias(std::vector<Column>& fields, std::size_t first, const std::string& alias) {
    const auto& inferred = fields[first].inferred;
    if (!inferred || inferred->aliases.size() == kAliasesMax || alias.size() > kPointerBytesMax) return false;
    each_in_chain(fields, first, [&](Column& column) {
      if (column.inferred) column.inferred->aliases.push_back(alias);
    });
    return true;
  }

  void adopt_field(std::vector<Column>& fields, std::size_t first, const Column& wanted, int depth) {
    Column& last = fields[chain_end(fields, first)];
    auto successor = adopt(last, wanted, depth);
    if (!successor) return;

    if (last.since == tree_.revision) {  // no object has the column yet
      successor->name = last.name;
      successor->replaces = last.replaces;
      give_new_ids(last = *std::move(successor), tree_);
    } else if (successors_left_ > 0) {
      --successors_left_;
      give_new_ids(*successor, tree_);
      add_successor(fields, first, *std::move(successor), depth == 1);
    }
  }

  // Changes `have` in place as far as that is possible. Returns what must replace it otherwise.
  std::optional<Column> adopt(Column& have, const Column& wanted, int depth) {
    if (!have.inferred || have.has_type_from(TypeSource::declaration)) return std::nullopt;
    if (auto text = is_announced_ ? text_in_place_of(have, wanted) : std::nullopt) return text;
    if (have.type == ColumnType::binary && wanted.type == ColumnType::binary)
      have.inferred->needs_schema = needs_schema(have);
    if (have.is_leaf()) return wanted.is_leaf() ? adopt_leaf(have, wanted) : std::nullopt;
    if (have.type != wanted.type) return std::nullopt;
    if (have.type == ColumnType::structure) {
      adopt_fields(have.fields, wanted.fields, depth + 1);
      return std::nullopt;
    }

    auto contents = adopt(have.fields.back(), wanted.fields.back(), depth + 1);
    if (!contents) return std::nullopt;
    Column copy = have;
    copy.fields.back() = *std::move(contents);
    return copy;
  }

  // Returns a column of text if no other type holds the values of both. One that was inferred may belong to
  // another producer, and keeps its type.
  static std::optional<Column> text_in_place_of(const Column& have, const Column& wanted) {
    const bool are_leaves = have.is_leaf() && wanted.is_leaf();
    const bool agree = are_leaves ? common_type(have, wanted).has_value() : have.type == wanted.type;
    if (agree || have.type == ColumnType::json || !have.has_type_from(TypeSource::schema))
      return std::nullopt;
    return schema_union(have, wanted);
  }

  // No survey sees decoded values, so a guessed number type must allow for all that the schema can bring. A
  // successor would otherwise drop them: a `long` the fractions, and a `double` the integers beyond 2^53.
  void expect_decoded_numbers(Column& have, const Column& wanted) {
    if (!have.has_type_from(TypeSource::values) || is_announced_ || tree_.rules == TreeRules::v1) return;
    if (have.type == ColumnType::float64 && !is_integer(wanted))
      have.inferred->held = have.inferred->held | ValueKinds::of({ValueKind::real});
    if (have.type == ColumnType::int64 && wanted.type == ColumnType::int64) {
      have.inferred->source = TypeSource::schema;
      refill_misfits(tree_);
    }
  }

  std::optional<Column> adopt_leaf(Column& have, const Column& wanted) {
    expect_decoded_numbers(have, wanted);
    auto type = common_type(have, wanted);
    if (have.type == ColumnType::date && wanted.type == ColumnType::timestamp && tree_.rules != TreeRules::v1)
      type = schema_leaf(ColumnType::timestamp);
    // The JSON of other types has strings too, such as "1234" for a decimal, which would pass for base64.
    if (!type && have.inferred->needs_schema)
      type = schema_leaf(wanted.type == ColumnType::json ? ColumnType::json : ColumnType::string);
    if (!type || type_name(*type) == type_name(have)) return std::nullopt;

    Column wider = have;
    wider.type = type->type;
    wider.precision = type->precision;
    wider.scale = type->scale;
    wider.inferred->source = TypeSource::schema;
    wider.inferred->needs_schema = false;
    if (is_floating(wider) && !have.inferred->held.within(kinds_held_by(wider))) return std::nullopt;

    // Iceberg would read a `float` as a `double` too, but then 1.1 reads as 1.100000023841858.
    if (!can_promote(have, wider) || is_floating(have)) return wider;
    have = std::move(wider);
    refill_misfits(tree_);
    return std::nullopt;
  }

  // The payloads of a producer that announces its types have base64 without a schema.
  bool needs_schema(const Column& column) const {
    return column.type == ColumnType::binary && !is_announced_ && tree_.rules != TreeRules::v1;
  }

  // Returns as much of `wanted` as the limits allow, with names for its fields.
  std::optional<Column> admit(const Column& wanted, int depth) {
    const bool is_leaf = wanted.is_leaf() || depth >= kNestingDepthMax;
    if (leaves_left_ == 0) return std::nullopt;
    Column column{.name = wanted.name,
                  .pointer = wanted.pointer,
                  .type = is_leaf && !wanted.is_leaf() ? ColumnType::json : wanted.type,
                  .precision = wanted.precision,
                  .scale = wanted.scale,
                  .inferred = Inferred{.source = TypeSource::schema,
                                       .tag = named_by_this_schema(wanted.inferred->tag)}};

    if (is_leaf) {
      column.inferred->needs_schema = needs_schema(column);
      --leaves_left_;
    } else if (wanted.type == ColumnType::structure) {
      adopt_fields(column.fields, wanted.fields, depth + 1);
    } else if (auto contents = admit(wanted.fields.back(), depth + 1)) {
      if (wanted.type == ColumnType::map) column.fields.push_back(wanted.fields.front());
      column.fields.push_back(*std::move(contents));
    }
    return is_leaf || !column.fields.empty() ? std::optional(std::move(column)) : std::nullopt;
  }

  Columns& tree_;
  std::size_t& leaves_left_;
  std::size_t successors_left_;
  const bool is_announced_;
  const int schema_id_;
  const SchemaOf origin_;
};

// Follows `pointer` through the fields of `schema` or their aliases. Returns the field, and its present
// pointer.
std::pair<const Column*, std::string> resolve_in(const Column& schema, const std::string& pointer) {
  const Column* at = &schema;
  std::string present;
  for (const std::string& key : parse_json_pointer(pointer).value_or(std::vector<std::string>())) {
    const std::string step = pointer_to(key);
    const auto has_alias = [&step](const Column& field) {
      return field.inferred && std::ranges::contains(field.inferred->aliases, step);
    };
    auto field = std::ranges::find(at->fields, step, &Column::pointer);
    if (field == at->fields.end()) field = std::ranges::find_if(at->fields, has_alias);
    if (field == at->fields.end()) return {nullptr, ""};

    at = &*field;
    present += field->pointer;
  }
  return {at, present};
}

// Notes which of the `known` pointers of a declared column the schema has for another field than `present`.
void note_given_keys(Column& column, std::span<const std::string> known, const std::string& present,
                     const Column& around, int schema_id) {
  if (present.size() > kPointerBytesMax) return;
  for (const std::string& pointer : known)
    if (pointer != present && resolve_in(around, pointer).second == pointer)
      add_handover(column, {pointer, present, schema_id}, false);
}

void follow_in(Column& column, const Column& around, int schema_id) {
  std::vector<std::string> known = column.renamed_to;
  known.insert(known.begin(), column.pointer);

  for (const std::string& pointer : std::views::reverse(known)) {
    const auto [field, present] = resolve_in(around, pointer);
    const Handover* given = handover_of(column, pointer, false);
    if (field == nullptr || (given != nullptr && given->is_done(false, schema_id))) continue;
    const bool has_room = column.renamed_to.size() < kAliasesMax && present.size() <= kPointerBytesMax;
    if (has_room && !std::ranges::contains(known, present)) column.renamed_to.push_back(present);
    note_given_keys(column, known, present, around, schema_id);

    if (column.type != field->type) return;
    for (Column& part : column.fields)
      follow_in(part, column.type == ColumnType::structure ? *field : field->fields.back(), schema_id);
    return;
  }
}

}  // namespace

Column schema_leaf(ColumnType type) {
  return {.name = "", .pointer = "", .type = type, .inferred = Inferred{.source = TypeSource::schema}};
}

Column schema_decimal(std::int64_t precision, std::int64_t scale) {
  if (precision < 1 || precision > kDecimalDigitsMax || scale < 0 || scale > precision)
    return schema_leaf(ColumnType::string);
  Column column = schema_leaf(ColumnType::decimal);
  column.precision = static_cast<int>(precision);
  column.scale = static_cast<int>(scale);
  return column;
}

Column schema_list(Column element) {
  Column list = schema_leaf(ColumnType::list);
  list.fields.emplace_back(std::move(element)).name = "element";
  return list;
}

Column schema_map(Column value) {
  Column map = schema_leaf(ColumnType::map);
  map.fields.push_back({.name = "key", .pointer = ""});
  map.fields.emplace_back(std::move(value)).name = "value";
  return map;
}

Column schema_struct(std::vector<Column> fields) {
  Column column = schema_leaf(fields.empty() ? ColumnType::json : ColumnType::structure);
  column.fields = std::move(fields);
  return column;
}

Column schema_field(std::string_view key, Column type, std::span<const std::string> aliases) {
  type.pointer = pointer_to(key);
  for (const std::string& alias : aliases.first(std::min(aliases.size(), kAliasesMax)))
    type.inferred->aliases.push_back(pointer_to(alias));
  return type;
}

Column schema_union(Column one, const Column& other) {
  if (one.type == other.type && one.type == ColumnType::structure) {
    const ChainsByPointer known = chains_by_pointer(one.fields);
    for (const Column& field : other.fields) {
      const auto same = known.find(field.pointer);
      if (same == known.end() || one.fields[same->second].pointer != field.pointer) {
        one.fields.push_back(field);
      } else {
        one.fields[same->second] = schema_union(std::move(one.fields[same->second]), field);
      }
    }
    return one;
  }
  if (one.type == other.type && !one.is_leaf()) {
    one.fields.back() = schema_union(std::move(one.fields.back()), other.fields.back());
    return one;
  }

  const bool are_scalars = one.type < ColumnType::json && other.type < ColumnType::json;
  const Column type = are_scalars ? common_type(one, other).value_or(schema_leaf(ColumnType::string))
                                  : schema_leaf(ColumnType::json);
  one.type = type.type;
  one.precision = type.precision;
  one.scale = type.scale;
  one.fields.clear();
  return one;
}

void adopt_schema(Columns& tree, const Column& schema, std::size_t& leaves_left, Successors successors,
                  SchemaOf origin) {
  const std::size_t room = successors == Successors::yes ? room_for_successors(tree) : 0;
  SchemaAdoption(tree, leaves_left, {.successors = room, .schema_id = schema.id, .origin = origin})
      .adopt_fields(tree, schema.fields, 1);
}

void follow_renames(Columns& tree, const Column& schema) {
  if (tree.rules == TreeRules::v1) return;
  for (Column& column : tree)
    if (!column.inferred) follow_in(column, schema, schema.id);
}

void adopt_announced(Columns& tree, const Column& payload, std::size_t leaves_max, Successors successors) {
  const std::size_t room = successors == Successors::yes ? room_for_successors(tree) : 0;

  // The announcement is there in every window, so what finds no room now is taken once there is some.
  std::size_t leaves_left = std::min(leaves_max, kLeavesMax - std::min(kLeavesMax, count_leaves(tree)));
  SchemaAdoption(tree, leaves_left, {.successors = room, .is_announced = true})
      .adopt_fields(tree, payload.fields, 1);
}

}  // namespace queen::lake
