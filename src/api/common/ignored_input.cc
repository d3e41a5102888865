#include "api/common/ignored_input.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <bitset>
#include <cctype>

#include "api/common/names.h"
#include "api/common/request_policy.h"
#include "api/messages/ack.h"
#include "api/messages/binary_body.h"
#include "api/openapi/components.h"
#include "api/openapi/document.h"
#include "api/queues/configure.h"
#include "base/invariant.h"
#include "base/text.h"
#include "base/time_units.h"

namespace queen::api {
namespace {

constexpr std::size_t kRouteParametersMax = 64;

class ReplyWithIgnored final : public Reply {
 public:
  ReplyWithIgnored(std::unique_ptr<Reply> inner, std::string names)
      : inner_(std::move(inner)), names_(std::move(names)) {}
  void send(http::Response response) override {
    response.headers.emplace_back("Queen-Ignored", std::move(names_));
    inner_->send(std::move(response));
  }
  void on_disconnect(UniqueFunction<void()> gone) override { inner_->on_disconnect(std::move(gone)); }
  bool client_gone() const override { return inner_->client_gone(); }
  bool reserve_body(std::uint64_t bytes) override { return inner_->reserve_body(bytes); }

 private:
  std::unique_ptr<Reply> inner_;
  std::string names_;
};

// Push and ack find unknown fields while they parse, to save a pass. Configure returns `warnings`,
// and its ephemeral form rejects them.
bool checks_own_body(const Route& route) {
  return route.handler == handle_push || route.handler == handle_ack || route.handler == handle_configure ||
         route.pattern == "/api/v1/ephemeral/configure" ||
         (route.method == http::Method::post && route.pattern.starts_with("/iceberg/"));
}

// Any other field of a transaction or a cycle may be a part that the ack must not commit without, and any
// other parameter of a deletion may be meant to narrow it. The KV routes reject every query themselves.
UnknownName outer_treatment(const Route& route) {
  if (route.method == http::Method::get || route.access == auth::Access::read_only)
    return UnknownName::report;
  const bool compound = route.pattern == "/api/v1/transaction" || route.pattern == "/streams/v1/cycle";
  const bool deletes = route.method == http::Method::del && !route.pattern.starts_with("/api/v1/kv/");
  return compound || deletes ? UnknownName::reject : UnknownName::reject_misspelled;
}

std::string folded_name(std::string_view name) {
  std::string out = lower_ascii(name);
  std::erase_if(out, [](char c) { return c == '_' || c == '-'; });
  return out;
}

bool is_misspelling(std::string_view sent, std::string_view known) {
  constexpr std::size_t kTypoBytesMin = 5;  // one letter makes another word of a shorter name
  if (sent.size() > 2 * known.size() + 2) return false;
  const std::string folded_sent = folded_name(sent), folded_known = folded_name(known);
  std::string_view a = folded_sent, b = folded_known;
  if (b.size() < kTypoBytesMin) return a == b;
  for (; !a.empty() && !b.empty() && a.front() == b.front(); b.remove_prefix(1)) a.remove_prefix(1);
  for (; !a.empty() && !b.empty() && a.back() == b.back(); b.remove_suffix(1)) a.remove_suffix(1);
  const bool swapped = a.size() == 2 && b.size() == 2 && a[0] == b[1] && a[1] == b[0];
  return swapped || (a.size() <= 1 && b.size() <= 1);
}

}  // namespace

void IgnoredInput::add_unknown(std::string_view parent, std::string_view name,
                               std::span<const std::string_view> known, UnknownName treatment) {
  if (treatment == UnknownName::report || error_) return add(parent, name);
  const auto meant =
      std::ranges::find_if(known, [name](std::string_view one) { return is_misspelling(name, one); });
  if (meant == known.end() && treatment != UnknownName::reject) return add(parent, name);
  error_ = bad_request(fmt::format("{} in {} is unknown; {}", quoted_excerpt(name), parent,
                                   meant == known.end() ? "remove it" : fmt::format("use {}", *meant)));
}

void IgnoredInput::add(std::string_view parent, std::string_view name) {
  constexpr std::size_t kNamesMax = 16, kReportedBytesMax = 64;
  if (names_.size() == kNamesMax) return;
  std::string path = std::string(parent) + '.';
  for (const char c : name) {
    if (path.size() > parent.size() + kReportedBytesMax) break;
    const auto byte = static_cast<unsigned char>(c);
    if (std::isalnum(byte) != 0 || c == '_' || c == '-')
      path += c;
    else
      path += fmt::format("%{:02X}", byte);
  }
  if (std::ranges::count(names_, path) == 0) names_.push_back(std::move(path));
}

std::string IgnoredInput::joined() const {
  return fmt::to_string(fmt::join(names_, ", "));
}

bool WarningLimiter::admit(const std::string& warning, std::int64_t now_us) {
  constexpr std::size_t kPerHourMax = 64;
  const std::lock_guard lock(mutex_);
  if (now_us >= reset_at_us_) {
    admitted_.clear();
    reset_at_us_ = now_us + kHourUs;
  }
  return admitted_.size() < kPerHourMax && admitted_.insert(warning).second;
}

std::vector<KnownInput> KnownInput::of_all_routes() {
  const std::string& text = openapi_components();
  const JsonFields components = JsonFields::of(body_value(text).value()).value();
  const JsonFields schemas = JsonFields::of(*components.find("schemas")).value();
  std::vector<KnownInput> out;
  for (const Route& route : api_routes()) {
    const RouteDoc* doc = find_doc(route);
    INVARIANT(doc != nullptr, "route {} has no document", route.pattern);
    INVARIANT(doc->query.size() <= kRouteParametersMax, "route {} has too many parameters", route.pattern);
    KnownInput& known = out.emplace_back();
    for (const QueryDoc& parameter : doc->query) known.query_.push_back(parameter.name);
    known.reports_body_ = !checks_own_body(route);
    known.outer_ = outer_treatment(route);
    known.inner_ = std::min(known.outer_, UnknownName::reject_misspelled);
    if (route.handler == handle_push) continue;  // its single pass also counts the items
    known.fields_.try_emplace("body");
    if (!doc->body.empty()) known.add_schema(schemas, body_value(doc->body).value(), "body");
  }
  return out;
}

// Alternatives are merged, and the elements of an array share its path.
void KnownInput::add_schema(const JsonFields& schemas, const JsonValue& schema, const std::string& path) {
  const JsonFields keywords = JsonFields::of(schema).value();
  if (const JsonValue* reference = keywords.find("$ref")) {
    const std::string_view target = reference->unquoted();
    const JsonValue* found = schemas.find(target.substr(target.rfind('/') + 1));
    INVARIANT(found != nullptr, "no schema {}", target);
    add_schema(schemas, *found, path);
  }
  if (const JsonValue* items = keywords.find("items")) {
    lists_.try_emplace(path);
    add_schema(schemas, *items, path);
  }
  for (const std::string_view keyword : {"anyOf", "oneOf", "allOf"}) {
    const JsonValue* list = keywords.find(keyword);
    if (list == nullptr) continue;
    const std::vector<JsonValue> alternatives = elements_of(*list).value();
    for (const JsonValue& alternative : alternatives) add_schema(schemas, alternative, path);
  }
  if (const JsonValue* value = keywords.find("properties")) {
    const JsonFields properties = JsonFields::of(*value).value();
    for (const std::string_view name : properties.names()) {
      fields_[path].push_back(name);  // a view of the schema, which is static
      add_schema(schemas, *properties.find(name), fmt::format("{}.{}", path, name));
    }
  }
}

// Only the first of a repeated parameter is read, so the others are reported too.
void KnownInput::check_query(std::string_view query, IgnoredInput& out) const {
  std::bitset<kRouteParametersMax> seen;
  while (!query.empty()) {
    const std::string_view item = query.substr(0, query.find('&'));
    query.remove_prefix(std::min(item.size() + 1, query.size()));
    if (item.empty()) continue;
    const std::string name = percent_decode(item.substr(0, item.find('=')), PlusIs::space);
    const auto index = static_cast<std::size_t>(std::ranges::find(query_, name) - query_.begin());
    if (index == query_.size())
      out.add_unknown("query", name, query_, outer_);
    else if (seen[index])
      out.add("query", name);
    else
      seen[index] = true;
  }
}

// Consumes one value. Recurses only as deep as the schema goes: an array inside an array is not entered.
void KnownInput::check_body(JsonScanner& scanner, const std::string& path, IgnoredInput& out) const {
  if (scanner.peek() != '[' || !fields_.contains(path)) return check_object(scanner, path, out);
  for (scanner.enter_array(); scanner.next_element();) check_object(scanner, path, out);
}

void KnownInput::check_object(JsonScanner& scanner, const std::string& path, IgnoredInput& out) const {
  JsonValue skipped;
  const auto known = fields_.find(path);
  if (scanner.peek() != '{' || known == fields_.end()) return void(scanner.value(skipped));
  scanner.enter_object();
  for (JsonValue key; scanner.next_field(key);) {
    const std::string name = string_of(key, LoneSurrogate::replace).value_or("");
    const bool is_known = std::ranges::count(known->second, name) > 0;
    const bool is_null = scanner.peek() == 'n';
    if (!is_known) out.add_unknown(path, name, known->second, path == "body" && !is_null ? outer_ : inner_);
    if (is_known && (scanner.peek() == '{' || scanner.peek() == '['))
      check_body(scanner, path + '.' + name, out);
    else
      scanner.value(skipped);
  }
}

IgnoredInput KnownInput::unknown_in(const http::Request& request) const {
  IgnoredInput out;
  for (const std::string& sent : request.ignored_headers) {
    const std::string name = lower_ascii(sent);
    if (name != "authorization" || !request.principal) out.add("header", name);
  }
  check_query(request.query, out);
  if (!reports_body_ || request.body.empty()) return out;
  const std::string_view body = json_part(request.body);
  JsonScanner scanner(body);
  IgnoredInput with_body = out;
  check_body(scanner, "body", with_body);
  return scanner.done() && is_utf8(body) ? with_body : out;
}

broker::RequestError too_many_elements(std::string_view path, std::size_t elements_max) {
  return {"body_too_large",
          fmt::format("{} has more than {} elements; split the request", path, elements_max)};
}

std::optional<broker::RequestError> KnownInput::check_limits(const http::Request& request) const {
  const RequestPolicy* policy = policy_of(request);
  const std::size_t elements_max = policy != nullptr
                                       ? std::clamp(policy->list_elements_max, kAcksMax, kListElementsMax)
                                       : kListElementsMax;
  if (fields_.empty() || request.body.size() < 2 * elements_max) return std::nullopt;
  const auto value = body_value(json_part(request.body));
  ElementCounts counts = lists_;
  return value ? check_limits(*value, "body", counts, elements_max) : std::nullopt;
}

// Lists with the same path, such as the items of all operations of a transaction, share one limit.
std::optional<broker::RequestError> KnownInput::check_limits(const JsonValue& value, const std::string& path,
                                                             ElementCounts& counts,
                                                             std::size_t elements_max) const {
  constexpr std::size_t kFieldsMax = 256;
  JsonScanner scanner(value.text);
  JsonValue child;
  if (const auto list = counts.find(path); list != counts.end() && value.kind == JsonKind::array) {
    for (scanner.enter_array(); scanner.next_element() && scanner.value(child);) {
      if (++list->second > elements_max) return too_many_elements(path, elements_max);
      if (child.kind != JsonKind::object) continue;
      if (auto error = check_limits(child, path, counts, elements_max)) return error;
    }
    return std::nullopt;
  }
  if (!fields_.contains(path) || !scanner.enter_object()) return std::nullopt;
  std::size_t fields = 0;
  for (JsonValue key; scanner.next_field(key) && scanner.value(child);) {
    if (++fields > kFieldsMax)
      return broker::RequestError{
          "body_too_large",
          fmt::format("{} has more than {} fields; remove the unknown ones", path, kFieldsMax)};
    if (child.kind != JsonKind::object && child.kind != JsonKind::array) continue;
    if (auto error = check_limits(child, path + '.' + string_of(key).value_or(""), counts, elements_max))
      return error;
  }
  return std::nullopt;
}

void report_ignored(Context& context, const http::Request& request, std::unique_ptr<Reply>& reply,
                    const IgnoredInput& ignored) {
  if (ignored.empty()) return;
  std::string names = ignored.joined();
  if (context.ignored_warnings.admit(names, context.deadlines.now_us()))
    context.log.warn("request_input_ignored", {{"path", quoted_excerpt(request.path)}, {"names", names}});
  reply = std::make_unique<ReplyWithIgnored>(std::move(reply), std::move(names));
}

}  // namespace queen::api
