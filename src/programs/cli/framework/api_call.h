// Commands that make one request, described by a table row.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "cli/framework/invocation.h"

namespace queen::cli {

// In the templates, `{key}` is the value of an option, `{.path}` is a value of the response, and a part in
// brackets is left out if its option was not given.
//
// An option with an Option::field is sent only if it was given: `?name` in the query, `name` in the JSON
// body, and `options.name` in the body's object `options`.
struct ApiCall {
  std::string_view method = "GET";
  std::string_view path = {};  // template
  Retry retry = Retry::automatic;
  std::string_view confirm = {};  // template of the question for a destructive request
  std::string_view found = {};    // the status is Exit::nothing if this response value is_nothing()
  std::string_view done = {};     // template of the sentence that replaces the table
  View view = {};
};

// Errors: Exit::user (a value in the path or the query is empty, which would select something else).
Expected<Request> build_request(const Invocation& in, const ApiCall& call);

// Adds a field to a JSON object, or makes an object of an empty body.
void add_field(std::string& body, std::string_view name, std::string_view json);

// Asks for confirmation if needed, sends the request and returns the response. `amend` may change the
// request.
using Amend = std::function<void(Request&)>;
Expected<std::string> fetch_json(Invocation& in, const ApiCall& call, const Amend& amend = {});

// Calls fetch_json() and prints the response.
Outcome run_call(Invocation& in, const ApiCall& call, const Amend& amend = {});

// Returns a Command::run that calls run_call().
std::function<Outcome(Invocation&)> calls(ApiCall call);

}  // namespace queen::cli
