#include "cli/framework/api_call.h"

#include "cli/framework/json_view.h"
#include "json/writer.h"

namespace queen::cli {
namespace {

// `value_of` returns nullopt for an option that was not given. Brackets do not nest.
template <class ValueOf>
std::string expand(std::string_view pattern, const ValueOf& value_of) {
  std::string out;
  std::size_t part_begin = 0;
  bool part_complete = true;
  for (std::size_t at = 0; at < pattern.size(); ++at) {
    if (pattern[at] == '[') {
      part_begin = out.size();
      part_complete = true;
    } else if (pattern[at] == ']') {
      if (!part_complete) out.resize(part_begin);
    } else if (pattern[at] == '{') {
      const std::size_t end = pattern.find('}', at);
      const std::optional<std::string> value = value_of(pattern.substr(at + 1, end - at - 1));
      part_complete = part_complete && value;
      out += value.value_or("");
      at = end;
    } else {
      out += pattern[at];
    }
  }
  return out;
}

std::string sentence_of(std::string_view pattern, const Invocation& in, JsonView response = {}) {
  return expand(pattern, [&](std::string_view key) {
    return key.starts_with('.') ? response[key.substr(1)].text() : in.text(key);
  });
}

std::string json_of(Type type, const std::string& value) {
  const bool quoted = type == Type::text || type == Type::time || type == Type::file;
  return quoted ? json_string(value) : value;
}

}  // namespace

void add_field(std::string& body, std::string_view name, std::string_view json) {
  if (body.empty()) {
    body = "{";
  } else {
    body.back() = ',';
  }
  body += fmt::format("{}:{}}}", json_string(name), json);
}

Expected<Request> build_request(const Invocation& in, const ApiCall& call) {
  constexpr std::string_view kNested = "options.";
  std::string_view empty_key;
  const auto encoded = [&](std::string_view key) -> std::optional<std::string> {
    const auto value = in.text(key);
    if (value == "") empty_key = key;
    return value ? std::optional(percent_encode_name(*value)) : std::nullopt;
  };
  Request request{.method = call.method, .path = expand(call.path, encoded), .retry = call.retry};
  std::string nested;
  for (const Option& option : in.command().options) {
    const auto value = in.text(option.key());
    if (option.field.empty() || !value) continue;
    if (option.field.starts_with('?')) {
      request.path += request.path.find('?') == std::string::npos ? '?' : '&';
      request.path += fmt::format("{}={}", option.field.substr(1), encoded(option.key()).value_or(""));
    } else if (option.field.starts_with(kNested)) {
      add_field(nested, option.field.substr(kNested.size()), json_of(option.type, *value));
    } else {
      add_field(request.body, option.field, json_of(option.type, *value));
    }
  }
  if (!nested.empty()) add_field(request.body, "options", nested);
  if (!empty_key.empty()) return Outcome(Exit::user, fmt::format("the value of {} is empty", empty_key));
  return request;
}

Expected<std::string> fetch_json(Invocation& in, const ApiCall& call, const Amend& amend) {
  auto request = build_request(in, call);
  if (!request) return request.error();
  if (amend) amend(*request);
  if (!call.confirm.empty()) {
    const auto server = in.endpoint();
    if (!server) return server.error();
    if (Outcome asked = in.confirm(sentence_of(call.confirm, in) + " at " + server->url); !asked.ok())
      return asked;
  }
  return in.call(*request);
}

Outcome run_call(Invocation& in, const ApiCall& call, const Amend& amend) {
  const auto body = fetch_json(in, call, amend);
  if (!body) return body.error();
  const JsonView response(*body);
  const bool nothing = !call.found.empty() && response[call.found].is_nothing();
  for (const JsonView warning : response["warnings"].elements()) in.out().note("warning: " + warning.text());
  if (response["truncated"].is_true())
    in.out().note("There are more rows; see --limit in the command's --help");
  if (const JsonView next = response["pagination.nextOffset"]; !next.is_null())
    in.out().note(
        fmt::format("The page has reached its size limit; continue with --offset {}", next.integer()));
  if (call.done.empty()) {
    in.out().document(*body, call.view);
  } else {
    in.out().result(*body, nothing ? "Nothing to do" : sentence_of(call.done, in, response));
  }
  return nothing ? Exit::nothing : Exit::ok;
}

std::function<Outcome(Invocation&)> calls(ApiCall call) {
  return [call = std::move(call)](Invocation& in) { return run_call(in, call); };
}

}  // namespace queen::cli
