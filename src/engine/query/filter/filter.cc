#include "query/filter/filter.h"

#include <algorithm>
#include <array>
#include <ranges>

#include "base/text.h"
#include "json/pointer.h"
#include "machine/commands/filters.h"
#include "query/filter/literal.h"
#include "query/filter/spelling.h"
#include "wire/content.h"

namespace queen::query {
namespace {

enum class FilterField : std::uint8_t { queue, partition, transaction_id, header, data };
enum class FilterOp : std::uint8_t { eq, ne, lt, le, gt, ge, in, exists, prefix, not_prefix };

// The first name of an operator is the one that is stored.
constexpr auto kFilterOps =
    std::to_array<std::pair<std::string_view, FilterOp>>({{"=", FilterOp::eq},
                                                          {"==", FilterOp::eq},
                                                          {"!=", FilterOp::ne},
                                                          {"<>", FilterOp::ne},
                                                          {"<", FilterOp::lt},
                                                          {"<=", FilterOp::le},
                                                          {">", FilterOp::gt},
                                                          {">=", FilterOp::ge},
                                                          {"in", FilterOp::in},
                                                          {"exists", FilterOp::exists},
                                                          {"prefix", FilterOp::prefix},
                                                          {"!prefix", FilterOp::not_prefix}});

struct FilterCondition {
  FilterField field = FilterField::data;
  std::vector<std::string> path = {};  // below `data`, or the name of the header alone
  FilterOp op = FilterOp::eq;
  Literal literal = {};

  bool is_of_place() const { return field == FilterField::queue || field == FilterField::partition; }

  bool holds_for(const FieldValue& value) const {
    switch (op) {
      case FilterOp::eq:
        return literal.equals(value);
      case FilterOp::ne:
        return !literal.equals(value);
      case FilterOp::lt:
        return std::is_lt(literal.order_of(value));
      case FilterOp::le:
        return std::is_lteq(literal.order_of(value));
      case FilterOp::gt:
        return std::is_gt(literal.order_of(value));
      case FilterOp::ge:
        return std::is_gteq(literal.order_of(value));
      case FilterOp::in:
        return std::ranges::any_of(literal.elements(),
                                   [&value](const Literal& one) { return one.equals(value); });
      case FilterOp::prefix:
      case FilterOp::not_prefix:
        return value.kind == JsonKind::string && literal.is_prefix_of(value) == (op == FilterOp::prefix);
      case FilterOp::exists:
        break;
    }
    return true;
  }

  // A missing field fails every operator.
  bool holds_for(std::string_view transaction_id, const MessageContent& content) const {
    if (field == FilterField::transaction_id) return holds_for({.text = transaction_id});
    if (field == FilterField::header) {
      const auto text = wire::shown_header(content.headers, path.front());
      return text && holds_for({.text = *text});
    }

    StringArena unescaped;
    const auto json = content.binary ? std::nullopt : value_at_pointer(content.json(), path);
    return json && holds_for(FieldValue::of(*json, unescaped));
  }
};

RequestResult<FilterCondition> condition_on(std::string_view field) {
  constexpr std::string_view kHeaders = "headers.", kData = "data.";
  if (field == "queue") return FilterCondition{FilterField::queue};
  if (field == "partition") return FilterCondition{FilterField::partition};
  if (field == "transactionId") return FilterCondition{FilterField::transaction_id};
  if (field == "data") return FilterCondition{FilterField::data};
  if (field.starts_with(kHeaders) && field != kHeaders)
    return FilterCondition{FilterField::header, {std::string(field.substr(kHeaders.size()))}};
  if (!field.starts_with(kData))
    return bad_where("the field {} is not queue, partition, transactionId, data, data.NAME or headers.NAME",
                     json_string(field));

  auto path =
      field.substr(kData.size()) | std::views::split('.') | std::ranges::to<std::vector<std::string>>();
  if (path.empty() || path.size() > Filter::kLevelsMax || std::ranges::contains(path, ""))
    return bad_where("the field {} must have 1 to {} names after data, with a dot before each",
                     json_string(field), Filter::kLevelsMax);
  return FilterCondition{FilterField::data, std::move(path)};
}

// Returns what the operator needs, if the value is not that. Such a condition could never hold.
std::optional<std::string> missing_operand(const FilterCondition& condition) {
  using enum FilterOp;
  const Literal& literal = condition.literal;
  const auto is_string = [](const Literal& one) { return one.kind() == JsonKind::string; };

  if (condition.op == in && (literal.kind() != JsonKind::array || literal.elements().empty() ||
                             literal.elements().size() > Filter::kValuesMax))
    return fmt::format("a list of 1 to {} values", Filter::kValuesMax);

  const bool has_strings =
      condition.op == in ? std::ranges::all_of(literal.elements(), is_string) : is_string(literal);
  if (has_strings) return std::nullopt;
  if (condition.field != FilterField::data || condition.op == prefix || condition.op == not_prefix)
    return "text in quotes";

  const bool orders = condition.op != eq && condition.op != ne && condition.op != in;
  if (orders && literal.kind() != JsonKind::number) return "a number or text";
  return std::nullopt;
}

RequestResult<FilterCondition> condition_of(const SpelledCondition& spelled) {
  auto condition = condition_on(spelled.field);
  if (!condition) return condition;

  const auto op = std::ranges::find(kFilterOps, spelled.op, [](const auto& one) { return one.first; });
  if (op == kFilterOps.end())
    return bad_where("the operator {} is not =, !=, <, <=, >, >=, in, exists, prefix or !prefix",
                     json_string(spelled.op));
  condition->op = op->second;
  if (spelled.value.empty() != (condition->op == FilterOp::exists))
    return bad_where("{} {} {}", spelled.field, spelled.op,
                     spelled.value.empty() ? "needs a value" : "takes no value");
  if (spelled.value.empty()) return condition;

  JsonValue json;
  JsonScanner(spelled.value).value(json);
  auto literal = Literal::of(json, Filter::kLevelsMax);
  if (!literal)
    return bad_where("the value for {} has more than {} levels, too large a number or a lone surrogate",
                     spelled.field, Filter::kLevelsMax);
  condition->literal = *std::move(literal);

  if (const auto needed = missing_operand(*condition))
    return bad_where("{} {} needs {}", spelled.field, spelled.op, *needed);
  return condition;
}

void append_condition(std::string& out, std::string_view field, const FilterCondition& condition) {
  const auto op = std::ranges::find(kFilterOps, condition.op, [](const auto& one) { return one.second; });
  out += fmt::format(R"({{"field":{},"op":"{}")", json_string(field), op->first);
  if (condition.op != FilterOp::exists) condition.literal.append_to(out += R"(,"value":)");
  out += '}';
}

}  // namespace

struct Filter::Parsed {
  std::vector<FilterCondition> of_place, of_message;
  std::string json;
};

RequestResult<Filter> Filter::parse(std::string_view text) {
  if (text.size() > machine::kFilterBytesMax)
    return bad_where("it has more than {} bytes", machine::kFilterBytesMax);
  if (!is_utf8(text)) return bad_where("it is not UTF-8");
  const auto spelled = read_conditions(text);
  if (!spelled) return spelled.error();
  if (spelled->empty() || spelled->size() > kConditionsMax)
    return bad_where("it must have 1 to {} conditions", kConditionsMax);

  Parsed parsed;
  for (const SpelledCondition& one : *spelled) {
    auto condition = condition_of(one);
    if (!condition) return std::move(condition).error();

    append_condition(parsed.json += parsed.json.empty() ? '[' : ',', one.field, *condition);
    (condition->is_of_place() ? parsed.of_place : parsed.of_message).push_back(*std::move(condition));
  }
  parsed.json += ']';
  if (parsed.json.size() > machine::kFilterBytesMax)
    return bad_where("as a JSON list it has more than {} bytes", machine::kFilterBytesMax);

  // Headers cost less to test than a payload.
  std::ranges::stable_sort(parsed.of_message, {}, &FilterCondition::field);
  return Filter(std::make_shared<const Parsed>(std::move(parsed)));
}

RequestResult<Filter> Filter::parse(const JsonValue& field) {
  if (field.kind == JsonKind::array) return parse(field.text);
  if (const auto text = string_of(field)) return parse(*text);
  return bad_where("it must be a text or a list of conditions");
}

const std::string& Filter::json() const {
  return parsed_->json;
}

bool Filter::matches_place(std::string_view queue, std::string_view partition) const {
  return std::ranges::all_of(parsed_->of_place, [&](const FilterCondition& condition) {
    return condition.holds_for({.text = condition.field == FilterField::queue ? queue : partition});
  });
}

bool Filter::matches_message(std::string_view transaction_id, const MessageContent& content) const {
  return std::ranges::all_of(parsed_->of_message, [&](const FilterCondition& condition) {
    return condition.holds_for(transaction_id, content);
  });
}

bool Filter::reads_messages() const {
  return !parsed_->of_message.empty();
}

}  // namespace queen::query
