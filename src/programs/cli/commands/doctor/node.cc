// The checks of the node that `queenctl doctor` connects to.
#include <fmt/format.h>

#include <algorithm>

#include "advice/health_warnings.h"
#include "base/clock.h"
#include "base/time_units.h"
#include "cli/commands/doctor/report.h"
#include "cli/framework/json_view.h"
#include "cli/framework/login.h"
#include "config/address.h"

namespace queen::cli::doctor {
namespace {

// The Date header has whole seconds and may be a second old.
constexpr std::int64_t kSkewUsMax = 5 * kSecondUs;

Request health_request() {
  return {.path = "/health", .retry = Retry::never, .timeout_ms = 10'000};
}

bool is_loopback(std::string_view url) {
  const std::string_view host = url.substr(url.find("//") + 2);
  return host.starts_with("127.") || host.starts_with("[::1]") ||
         host.substr(0, host.find(':')) == "localhost";
}

Finding check_ready(JsonView health) {
  const std::string status = health["status"].text();
  const JsonView raft = health["raft"];
  if (status == "healthy")
    return {Level::ok, "node", raft.is_null() ? "ready" : "ready, " + raft["role"].text()};
  if (status == "starting")
    return {Level::failure, "node", "replaying its log", "Wait until it has started."};
  for (const std::string_view path : {"cause", "raft.apply.failure.error", "raft.problemText"})
    if (!health[path].is_null())
      return {Level::failure, "node", health[path].text(),
              "Read the node's log, remove the cause and restart it."};
  if (raft["leader"].json() == "false")
    return {Level::failure, "node", "no leader is known",
            "Start a majority of the voters, and check that they reach each other's Raft ports."};
  return {Level::failure, "node", "not ready: it is catching up, or its leader has no majority",
          "If this lasts, check the other nodes and the network between them."};
}

// Reaching a port through loopback does not show where it listens, so the node is asked.
Finding check_open_port(HttpClient& anonymous, bool reached_locally) {
  const auto settings = anonymous.call({.path = "/api/v1/system/settings", .retry = Retry::throttled});
  const std::string bound = settings ? JsonView(*settings)["settings.QUEEN_BIND_ADDR"].text() : "";
  if (reached_locally && config::Address{bound}.is_loopback())
    return {Level::ok, "authentication", "off, and the node listens only on " + bound};
  return {Level::warning, "authentication", "anyone who reaches this port can read and delete all data",
          "Set JWT_ENABLED=true, or QUEEN_BIND_ADDR=127.0.0.1."};
}

}  // namespace

Finding check_clock(HttpClient& client, const std::string& name) {
  SystemClock clock;
  const std::int64_t sent_us = clock.wall_us();
  const auto response = client.send(health_request());
  if (!response || !response->date_us)
    return {Level::skipped, name, response ? "the response has no Date" : "not reachable from here"};
  const std::int64_t skew_us =
      *response->date_us - std::clamp(*response->date_us, sent_us, std::max(sent_us, clock.wall_us()));
  if (std::abs(skew_us) <= kSkewUsMax) return {Level::ok, name, "within 5s of this machine's"};
  return {
      Level::warning, name,
      fmt::format("{} {} this machine's", human_duration(static_cast<double>(std::abs(skew_us)) / kSecondUs),
                  skew_us > 0 ? "ahead of" : "behind"),
      "Synchronize both with NTP. Leases, tokens and S3 signatures depend on the time."};
}

std::optional<std::string> read_or_report(HttpClient& client, std::string path, std::string check,
                                          Report& report) {
  auto response = client.send({.path = std::move(path), .retry = Retry::throttled, .timeout_ms = 15'000});
  if (response && response->ok()) return std::move(response->body);
  const Outcome failure = response ? failure_of(*response) : response.error();
  if (failure.exit == Exit::server) {
    report.push_back({Level::failure, std::move(check), failure.message, "Read the node's log."});
  } else if (!response && failure.exit == Exit::user) {
    report.push_back({Level::failure, std::move(check), failure.message, "Correct --tenant."});
  } else if (response && JsonView(response->body)["code"].text() == "no_such_route") {
    report.push_back({Level::skipped, std::move(check), "the node's version does not offer this check"});
  } else {
    report.push_back({Level::skipped, std::move(check), "needs the broker's port and a token that may read"});
  }
  return std::nullopt;
}

bool check_node(HttpClient& client, Report& report) {
  const auto response = client.send(health_request());
  const JsonView health = response ? JsonView(response->body) : JsonView();
  if (health["status"].is_null()) {
    report.push_back({Level::failure, "node", (response ? failure_of(*response) : response.error()).message,
                      "Check the address, the scheme (http or https) and the firewall."});
    return false;
  }
  report.push_back(check_ready(health));
  for (const JsonView warning : health["warnings"].elements()) {
    const std::string code = warning["code"].text();
    if (code == "damaged") continue;  // reported for each file
    report.push_back({code == "disk" ? Level::failure : Level::warning, code, warning["text"].text(),
                      std::string(advice::remedy_for_warning(code))});
  }
  for (const JsonView file : health["storage.damaged"].elements())
    report.push_back({Level::failure, "storage", file["file"].text() + ": " + file["what"].text(),
                      std::string(advice::remedy_for_warning("damaged"))});
  if (const std::string version = health["version"].text(); !version.empty())
    report.push_back(version == QUEEN_VERSION
                         ? Finding{Level::ok, "version", version}
                         : Finding{Level::warning, "version",
                                   "the node runs " + version + ", and queenctl is " QUEEN_VERSION,
                                   "Use the queenctl that came with the node."});
  report.push_back(check_clock(client, "clock"));
  return true;
}

void check_access(HttpClient& client, Report& report) {
  // Needs only the right to read, and costs nothing: the queue does not exist.
  const Request probe{.path = "/api/v1/resources/queues/queenctl-doctor/depth", .retry = Retry::throttled};
  const auto status_with = [&probe](HttpClient& some) {
    const auto response = some.send(probe);
    return response ? response->status : 0;
  };
  const Endpoint& endpoint = client.endpoint();
  const bool local = is_loopback(endpoint.url);
  HttpClient anonymous({.url = endpoint.url, .ca_file = endpoint.ca_file, .insecure = endpoint.insecure});
  if (const long status = status_with(anonymous); status == 200 || status == 404) {
    report.push_back(check_open_port(anonymous, local));
  } else if (status != 401) {
    report.push_back(
        {Level::skipped, "authentication", fmt::format("an anonymous read got status {}", status)});
  } else if (const long own = status_with(client); own == 401) {
    report.push_back({Level::failure, "authentication",
                      endpoint.token.empty() && !Login::load(endpoint) ? "required, and no token is set"
                                                                       : "the token is rejected",
                      "Set a valid token with --token, QUEEN_TOKEN or a context, or run queenctl login."});
  } else if (own == 421) {
    report.push_back({Level::failure, "authentication",
                      "the key is valid, but the host name selects no cluster",
                      "Use a host name that starts with the cluster's slug, or add this one to "
                      "QUEEN_PROXY_SHARED_HOSTS."});
  } else {
    report.push_back({Level::ok, "authentication", "required, and the token is valid"});
  }
  if (endpoint.url.starts_with("https://")) {
    report.push_back(endpoint.insecure ? Finding{Level::warning, "tls", "the certificate is not verified",
                                                 "Replace --insecure with --ca-file."}
                                       : Finding{Level::ok, "tls", "the certificate is valid"});
  } else {
    report.push_back(local
                         ? Finding{Level::ok, "tls", "off, on a loopback address"}
                         : Finding{Level::warning, "tls", "tokens and messages cross the network unencrypted",
                                   "Set QUEEN_TLS_CERT and QUEEN_TLS_KEY."});
  }
}

}  // namespace queen::cli::doctor
