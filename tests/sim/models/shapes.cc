#include "sim/models/shapes.h"

#include <array>

#include "base/hash.h"

namespace queen::sim {
namespace {

// In the members, `#` stands for a digit from 1 to 9 that depends on the message.
struct ShapedField {
  std::string_view first;
  std::array<std::string_view, 3> changed;  // a message has one of them
};

// An object becomes a map once it has had more than 32 keys, which a few messages with this one reach.
constexpr std::string_view kManyKeys =
    R"("labels":{"a##":"#","b##":"#","c##":"#","d##":"#","e##":"#","f##":"#","g##":"#","h##":"#"})";

constexpr ShapedField kShapedFields[] = {
    // Numbers that need a successor.
    {R"("price":#)", {R"("price":9.5)", R"("price":#.25)", R"("price":#e2)"}},
    {R"("count":-##)", {R"("count":9007199254740993)", R"("count":1844674407370955161#0)", R"("count":#.0)"}},
    {R"("sizes":[#,#])", {R"("sizes":[#.5,null,#])", R"("sizes":[])", R"("sizes":[#.5])"}},
    {R"("visits":{"2026-03-0#":#})",
     {R"("visits":{"2026-04-0#":#.5,"2026-04-0#":null})", R"("visits":{})", R"("visits":{"a@b":#.5})"}},

    // Nested fields that are new, or need a successor.
    {R"("address":{"city":"c#"})",
     {R"("address":{"city":"\u00e9#","geo":{"lat":#}})", R"("address":{"geo":{"lat":#.5,"path":[[#],[]]}})",
      R"("address":{})"}},
    {R"("items":[{"sku":"s#","quantity":#},{"sku":"t"}])",
     {R"("items":[{"quantity":#.5},null,{}])", R"("items":[{"sku":"s#","tags":["a","#"]}])",
      R"("items":[])"}},
    {R"("labels":{"color":"c#"})", {kManyKeys, kManyKeys, kManyKeys}},

    // Names that clash with each other, with the fixed columns or with that of a successor.
    {R"("Total":#,"a.b":true)",
     {R"("total":"#","a_b":#,"a/b":#)", R"("offset":#,"":#,"_misfits":#)",
      R"("price__double":"#","Total":#.5)"}},

    // Values that conflict.
    {R"("rate":#.5)", {R"("rate":9007199254740993)", R"("rate":0.1234567890123456789#)", R"("rate":"n/a")"}},
    {R"("state":true)", {R"("state":"open")", R"("state":{"code":#})", R"("state":[#,"#"])"}},
    {R"("at":"2026-03-0#T10:00:0#.5+02:00")",
     {R"("at":"2026-03-0#T10:00:00.123456789Z")", R"("at":"2026-03-0#T10:00:00Z")", R"("at":#)"}},
};

}  // namespace

std::string first_shape(Rng& rng) {
  std::string shape;
  while (shape.size() < std::size(kShapedFields)) shape += rng.chance(60) ? '-' : rng.pick({'0', '1', '1'});
  return shape;
}

void change_shape(Rng& rng, std::string& shape) {
  for (char& form : shape)
    if (form != '-' && rng.chance(25)) form = form == '2' ? '0' : static_cast<char>(form + 1);
}

std::string shaped_fields(std::string_view transaction_id) {
  std::string members;
  if (const std::size_t account = transaction_id.find(kAccountMark); account != transaction_id.npos)
    members = fmt::format(R"(,"{}":{})", kAccountField, transaction_id[account + kAccountMark.size()]);

  const std::size_t mark = transaction_id.find(kShapeMark);
  if (mark == transaction_id.npos) return members;
  const std::string_view shape = transaction_id.substr(mark + kShapeMark.size());
  SeededRandom random(xxh3_64(transaction_id));

  for (std::size_t i = 0; i < std::size(kShapedFields); ++i) {
    const auto& [first, changed] = kShapedFields[i];
    if (shape[i] == '1') members.append(",").append(first);
    if (shape[i] == '2') members.append(",").append(changed[random.next() % changed.size()]);
  }
  for (std::size_t at = members.find('#'); at != members.npos; at = members.find('#', at))
    members[at] = static_cast<char>('1' + random.next() % 9);
  return members;
}

bool has_conflicting_values(std::string_view path) {
  return path.starts_with("/rate") || path.starts_with("/state") || path.starts_with("/at");
}

}  // namespace queen::sim
