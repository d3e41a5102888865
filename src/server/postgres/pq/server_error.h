// Turns what a server or libpq says into an error that may be logged and shown.
//
// PostgreSQL quotes data in its errors: `invalid input syntax for type integer: "Alice"`. A connector's
// status is read by callers who may not read the rows, and logs outlive an erasure. So the server's text is
// kept only where it cannot have a value, and its detail, hint and context never are. Otherwise the error has
// the SQLSTATE, its meaning, and the names of the table, the column and the constraint.
#pragma once

#include <string>
#include <string_view>

#include "postgres/model/error.h"

namespace queen::postgres {

// The fields of an ErrorResponse. Those that it lacks are empty.
struct ServerError {
  std::string_view severity = {}, sqlstate = {}, text = {};
  std::string_view table = {}, column = {}, constraint = {};
  bool has_position = false;  // it points at a place in the statement
  bool has_context = false;   // it was raised within a function, or while a parameter was read

  bool ends_session() const { return severity == "FATAL" || severity == "PANIC"; }
};

// Reads the body of an ErrorResponse, which the result borrows.
ServerError parse_server_error(std::string_view body);

// What the failed statement could have quoted.
enum class Exposure : std::uint8_t {
  none,        // a login or a replication command
  rows,        // SQL, which may have called functions
  parameters,  // SQL with parameters
};

ConnectorError to_connector_error(const ServerError& error, Exposure exposure, std::string_view password);

// Returns `text` as one short line of valid UTF-8 without `password`, which a server could send back.
std::string presentable(std::string_view text, std::string_view password);

}  // namespace queen::postgres
