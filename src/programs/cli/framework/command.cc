#include "cli/framework/command.h"

namespace queen::cli {

std::string_view Option::names() const {
  const std::size_t begin = spelling.starts_with('[') ? 1 : 0;
  return spelling.substr(begin, spelling.find_first_of("]!") - begin);
}

std::string_view Option::key() const {
  return positional() ? names() : names().substr(names().find("--") + 2);
}

const std::vector<Option>& global_options() {
  static const std::vector<Option> options = {
      {"-s,--server", Type::text, "http(s)://host[:port] (QUEEN_SERVER, else http://localhost:6632)"},
      {"--token", Type::text, "A JWT or an API key (QUEEN_TOKEN or QUEEN_TOKEN_FILE)"},
      {"--cp-token", Type::text,
       "The control plane's token (QUEEN_PROXY_CP_TOKEN or QUEEN_PROXY_CP_TOKEN_FILE)"},
      {"--tenant", Type::text,
       "The UUID of a broker tenant. Needs QUEEN_TENANCY_HEADER on the node, or a credential of that tenant "
       "(QUEEN_TENANT)"},
      {"--ca-file", Type::file, "The CA certificates to trust (QUEEN_CA_FILE, else SSL_CERT_FILE)"},
      {"--insecure", Type::flag, "Do not verify the server's certificate"},
      {"--context", Type::text, "Use this context, and ignore the environment variables above"},
      {"--config", Type::file, "The file with the contexts (QUEEN_CONFIG, else ~/.queen/config.yaml)"},
      {"-o,--output", Type::text, "table, json, ndjson or yaml; by default table on a terminal, else json"},
      {"-q,--quiet", Type::flag, "Show no progress and no notes on stderr"},
      {"--no-headers", Type::flag, "Omit the first line of a table"},
      {"--no-color", Type::flag, "Do not use colour (NO_COLOR)"},
  };
  return options;
}

std::string_view placeholder_of(Type type) {
  switch (type) {
    case Type::flag:
      return "";
    case Type::integer:
    case Type::number:
      return "N";
    case Type::rate:
      return "RATE";
    case Type::duration:
    case Type::seconds:
      return "DURATION";
    case Type::age:
      return "AGE";
    case Type::size:
      return "SIZE";
    case Type::time:
      return "TIME";
    case Type::json:
      return "JSON";
    case Type::file:
      return "FILE";
    case Type::list:
      return "TEXT...";
    case Type::text:
      break;
  }
  return "TEXT";
}

}  // namespace queen::cli
