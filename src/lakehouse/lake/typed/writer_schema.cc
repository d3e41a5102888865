#include "lake/writer_schema.h"

#include <algorithm>
#include <ranges>
#include <set>

#include "json/pointer.h"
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

class SchemaAdoption {
 public:
  struct Rules {
    std::size_t successors = 0;  // how many may be added
    bool is_announced = false;
    int schema_id = 0;
  };
  SchemaAdoption(Columns& tree, std::size_t& leaves_left, const Rules& rules)
      : tree_(tree),
        leaves_left_(leaves_left),
        successors_left_(rules.successors),
        is_announced_(rules.is_announced),
        schema_id_(rules.schema_id) {}

  // `depth` is that of the fields; the top-level ones have 1.
  void adopt_fields(std::vector<Column>& fields, std::span<const Column> wanted, int depth) {
    Pointers own;
    for (const Column& field : wanted) own.insert(field.pointer);
    const ChainsByTag tags = chains_by_tag(fields);
    rename_fields_with_reused_keys(fields, wanted, tags, own, depth);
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

  // Of the chains with one tag, the newest counts.
  static ChainsByTag chains_by_tag(std::span<const Column> fields) {
    ChainsByTag chains;
    for (std::size_t i = 0; i < fields.size(); ++i)
      if (fields[i].replaces == 0 && fields[i].inferred && !fields[i].inferred->tag.empty())
        chains[fields[i].inferred->tag] = i;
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
    const bool has_other_tag =
        tree_.rules != TreeRules::v1 && known && !tag.empty() && !known->tag.empty() && known->tag != tag;
    if (!known || pointer == wanted.pointer || !(own.contains(pointer) || has_other_tag))
      return found->second;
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
      const bool is_named = (!names.tag.empty() && column.inferred->tag == names.tag) ||
                            std::ranges::count(names.aliases, column.pointer) > 0;
      if (!is_named || is_own(column.pointer) || std::ranges::any_of(column.inferred->aliases, is_own))
        continue;

      const Column& last = fields[chain_end(fields, first)];
      const bool holds = last.has_type_from(TypeSource::declaration) ||
                         (last.is_leaf() && wanted.is_leaf() ? common_type(last, wanted).has_value()
                                                             : last.type == wanted.type);
      if (!last.inferred || !holds || !add_alias(fields, first, std::string(column.pointer))) continue;

      const auto text = text_sibling_of(fields, column);
      fields[first].name.clear();
      fields[first].name = name_for_key(key_of(wanted), fields, depth == 1, tree_.rules);
      each_in_chain(fields, first, [&](Column& one) { one.pointer = wanted.pointer; });
      if (text) {
        fields[*text].pointer = wanted.pointer;
        fields[*text].name = name_for(fields[first].name, fields, depth == 1, suffix_for(fields[*text]));
      }
      return first;
    }
    return std::nullopt;
  }

  // One version of a schema can rename a field and give its key to a new one, which only their tags show.
  // Once the column is renamed, find_by_pointer() hands the key over as if that had taken two versions.
  void rename_fields_with_reused_keys(std::vector<Column>& fields, std::span<const Column> wanted,
                                      const ChainsByTag& tags, const Pointers& own, int depth) const {
    if (tree_.rules == TreeRules::v1) return;
    for (const Column& field : wanted) {
      const auto tagged = tags.find(field.inferred->tag);
      if (tagged == tags.end() || fields[tagged->second].pointer == field.pointer) continue;

      const auto taker = std::ranges::find(wanted, fields[tagged->second].pointer, &Column::pointer);
      if (taker == wanted.end() || taker->inferred->tag.empty() || tags.contains(taker->inferred->tag))
        continue;
      if (field.pointer.size() > kPointerBytesMax || chains_by_pointer(fields).contains(field.pointer))
        continue;

      Pointers others = own;
      others.erase(taker->pointer);
      rename_former_field(fields, {tagged->second}, field, others, depth);
    }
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

  std::optional<Column> adopt_leaf(Column& have, const Column& wanted) {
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
                  .inferred = Inferred{.source = TypeSource::schema, .tag = wanted.inferred->tag}};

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

void adopt_schema(Columns& tree, const Column& schema, std::size_t& leaves_left, Successors successors) {
  SchemaAdoption(tree, leaves_left,
                 {.successors = successors == Successors::yes ? SIZE_MAX : 0, .schema_id = schema.id})
      .adopt_fields(tree, schema.fields, 1);
}

void follow_renames(Columns& tree, const Column& schema) {
  if (tree.rules == TreeRules::v1) return;
  for (Column& column : tree)
    if (!column.inferred) follow_in(column, schema, schema.id);
}

void adopt_announced(Columns& tree, const Column& payload, std::size_t leaves_max, Successors successors) {
  std::size_t waiting = 0;
  each_column(tree, [&waiting](const Column& column) { waiting += column.replaces != 0 ? 1 : 0; });
  const bool may_add = successors == Successors::yes && waiting < kSuccessorsMax;

  // The announcement is there in every window, so what finds no room now is taken once there is some.
  std::size_t leaves_left = std::min(leaves_max, kLeavesMax - std::min(kLeavesMax, count_leaves(tree)));
  SchemaAdoption(tree, leaves_left,
                 {.successors = may_add ? kSuccessorsMax - waiting : 0, .is_announced = true})
      .adopt_fields(tree, payload.fields, 1);
}

}  // namespace queen::lake
