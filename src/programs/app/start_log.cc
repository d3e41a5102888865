#include "app/start_log.h"

#include <fmt/format.h>
#include <unistd.h>

#include "app/node.h"
#include "base/quoting.h"
#include "base/text.h"
#include "config/report.h"

namespace queen::app {
namespace {

// A value that is derived, such as the name of the sink's instance, is not a change. A text that is emptied
// is one.
bool differs_from_default(const config::Setting& setting) {
  return setting.value != setting.default_text && (setting.is_set() || setting.value.empty());
}

std::string changed_settings(config::Reader& in) {
  std::string text;
  for (const auto& [name, value] : config::shareable_values(in))
    if (differs_from_default(in[name])) text += fmt::format(" {}={}", name, value);
  return trim(text);
}

// Returns the host:port at which a client on this machine reaches a listener.
std::string client_address(std::string host, std::uint16_t port) {
  if (host == "0.0.0.0" || host == "::" || host == "[::]") host = "localhost";
  if (host.find(':') != host.npos && !host.starts_with('[')) host = "[" + host + "]";
  return fmt::format("{}:{}", host, port);
}

std::string kafka_bootstrap(const NodeSettings& settings) {
  const kafka::Settings& kafka = *settings.kafka;
  return client_address(kafka.advertised_host.empty() ? settings.http.bind_address : kafka.advertised_host,
                        kafka.advertised_port == 0 ? kafka.port : kafka.advertised_port);
}

// Returns the statement that lets DuckDB read the bucket. It takes the credentials from where the sink does.
std::string duckdb_secret(const s3::BucketSettings& bucket) {
  std::string credentials = "PROVIDER credential_chain";
  if (bucket.credentials == s3::CredentialSource::keys)
    credentials = "KEY_ID getenv('QUEEN_S3_ACCESS_KEY'), SECRET getenv('QUEEN_S3_SECRET_KEY')";
  if (!bucket.session_token.empty()) credentials += ", SESSION_TOKEN getenv('QUEEN_S3_SESSION_TOKEN')";

  const std::string authority = bucket.endpoint.substr(bucket.endpoint.find("://") + 3);
  return fmt::format("CREATE SECRET (TYPE s3, {}, REGION {}, ENDPOINT {}, USE_SSL {}, URL_STYLE {}); ",
                     credentials, quote_literal(bucket.region), quote_literal(authority),
                     bucket.endpoint.starts_with("https"),
                     quote_literal(bucket.path_style ? "path" : "vhost"));
}

// Returns a shell command that opens DuckDB on the catalog of the node at `url`.
std::string duckdb_command(const NodeSettings& settings, const std::string& url) {
  const sink::UnitSettings& lake = *settings.sink->environment;
  const std::string attach =
      fmt::format("{}ATTACH '' AS lake (TYPE iceberg, ENDPOINT {}, ",
                  lake.is_directory() ? "" : duckdb_secret(lake), quote_literal(url + "/iceberg"));
  if (!settings.security.jwt) return "duckdb -cmd " + quote_shell(attach + "AUTHORIZATION_TYPE 'none')");
  return fmt::format(R"(duckdb -cmd {}"$QUEEN_TOKEN"{})", quote_shell(attach + "TOKEN '"), quote_shell("')"));
}

}  // namespace

void log_settings(config::Reader& in, const NodeSettings& settings, Logger& boot) {
  boot.info("queen", {{"version", kVersion},
                      {"pid", getpid()},
                      {"memory_limit_mb", settings.broker.memory.limit_bytes >> 20},
                      {"open_files_limit", settings.descriptors_max}});
  for (const auto& warning : in.warnings())
    boot.warn("setting", {{"name", warning.name}, {"value", warning.value}, {"reason", warning.text}});
  if (const std::string changed = changed_settings(in); !changed.empty())
    boot.info("settings", {{"changed", changed}});
  if (settings.cipher) {
    boot.with_target("encryption")
        .info("encryption service initialized", {{"key_id", settings.cipher->current_key_id()},
                                                 {"old_keys", settings.cipher->key_ids().size() - 1}});
  }
}

void log_addresses(const NodeSettings& settings, std::uint16_t http_port, bool has_catalog, Logger& boot) {
  boot.info("ready", {{"address", settings.http.bind_address},
                      {"port", http_port},
                      {"directory", settings.broker.directory}});

  const std::string url = fmt::format("{}://{}", settings.http.tls ? "https" : "http",
                                      client_address(settings.http.bind_address, http_port));
  boot.info("dashboard", {{"url", url}});
  if (settings.kafka)
    boot.info("kafka", {{"bootstrap", kafka_bootstrap(settings)}, {"port", settings.kafka->port}});

  const bool has_tables = settings.sink && settings.sink->environment &&
                          settings.sink->environment->table == sink::TableFormat::iceberg;
  // Not a field, whose quotes would be escaped.
  if (has_catalog && has_tables)
    boot.info("query the tables lake.queen.QUEUE with: " + duckdb_command(settings, url));
}

}  // namespace queen::app
