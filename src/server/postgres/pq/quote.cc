#include "postgres/pq/connection.h"

namespace queen::postgres {
namespace {

std::string enclosed_in(char quote, std::string_view text) {
  std::string out(1, quote);
  for (const char c : text) out.append(c == quote ? 2 : 1, c);
  return out += quote;
}

}  // namespace

std::string quote_identifier(std::string_view name) {
  return enclosed_in('"', name);
}

std::string quote_table(const TableName& table) {
  return quote_identifier(table.schema) + '.' + quote_identifier(table.name);
}

// A backslash needs no escape, because every connection has standard_conforming_strings.
std::string quote_literal(std::string_view text) {
  return enclosed_in('\'', text);
}

}  // namespace queen::postgres
