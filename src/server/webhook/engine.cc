#include "webhook/engine.h"

#include <fmt/format.h>

#include "http_client/link_local.h"
#include "query/state/state_reads.h"
#include "webhook/delivery.h"

namespace queen::webhook {
namespace {

constexpr std::string_view kUnsignedAdvice =
    "requests are not signed, so the endpoint cannot tell them from anyone else's; set endpoint.secrets";

struct HttpFailure {
  Code code = Code::connection;
  std::string message;
  wire::Instant at;
};
BOOST_DESCRIBE_STRUCT(HttpFailure, (), (code, message, at))

struct HttpStatus : Figures {
  static constexpr std::array kFields{
      wire::field("messages",
                  "Accepted by the endpoint since the connector began to run on the present leader."),
      wire::field("advice", "What should change, although the connector can run.")};
  connector::Phase phase = connector::Phase::connecting;
  wire::Instant since;
  std::uint64_t messages = 0;
  std::optional<HttpFailure> error;
  std::vector<HttpFailure> alarms;
  std::vector<std::string> advice;
};
BOOST_DESCRIBE_STRUCT(HttpStatus, (Figures), (phase, since, messages, error, alarms, advice))

struct HttpView : HttpDocument {
  static constexpr std::array kFields{wire::field("status", "Not in the response to a dry run."),
                                      wire::field("secret_changed", "Only in the response to a dry run.")};
  std::string name;
  wire::Omitted<wire::Instant> updated_at{};
  wire::Omitted<bool> deleting{};
  wire::Omitted<HttpStatus> status{};
  wire::Omitted<bool> secret_changed{};
};
BOOST_DESCRIBE_STRUCT(HttpView, (HttpDocument), (name, updated_at, deleting, status, secret_changed))

Figures figures_from(std::string_view json) {
  return wire::from_json<Figures>(json, "figures").value_or(Figures());
}

std::vector<std::string> advice_on(const HttpEndpoint& endpoint) {
  if (endpoint.secrets_set > 0 || !endpoint.header_names.empty()) return {};
  return {std::string(kUnsignedAdvice)};
}

template <std::uint64_t Figures::* member>
std::optional<std::uint64_t> figure_metric(const connector::ConnectorReport& report) {
  return figures_from(report.figures).*member;
}

std::span<const connector::Metric> http_metrics() {
  using Type = MetricsPage::Type;
  using Report = connector::ConnectorReport;
  using Value = std::optional<std::uint64_t>;
  static constexpr std::array<connector::Metric, 5> kMetrics{{
      {"queen_webhook_messages_total", Type::Counter,
       "Messages that the endpoint of an HTTP delivery has accepted.",
       [](const Report& report) -> Value { return report.status.messages; }},
      {"queen_webhook_requests_total", Type::Counter, "Requests of an HTTP delivery.",
       figure_metric<&Figures::requests>},
      {"queen_webhook_failed_requests_total", Type::Counter, "Those that had no 2xx response.",
       figure_metric<&Figures::failed_requests>},
      {"queen_webhook_dead_letters_total", Type::Counter, "Dead letters that an HTTP delivery has made.",
       figure_metric<&Figures::dead_letters>},
      {"queen_webhook_failing", Type::Gauge, "1 while an HTTP delivery is paused by an error.",
       [](const Report& report) -> Value { return report.status.error ? 1 : 0; }},
  }};
  return kMetrics;
}

connector::Engine::Traits http_traits() {
  return {
      .name = kEngineName,
      .request = &wire::kShape<HttpRequest, wire::Use::read>,
      .view = &wire::kShape<HttpView, wire::Use::write>,
      .codes = &wire::kShape<Code, wire::Use::write>,
      .example =
          R"({"engine":"http","endpoint":{"url":"https://example.com/hook"},"sink":{"queue":"orders"}})",
      .metrics = http_metrics(),
      .secret = "secret",
      .secret_field = "each of endpoint.secrets and endpoint.headers",
      .scope_fields = "the scheme, host or port of endpoint.url, or endpoint.caCert,",
      .fewer_connections = "delete one, or lower sink.concurrency",
      .restored =
          "this broker's data was restored or recovered after the connector was last written, so it sends "
          "nothing: the original may still be delivering. If this broker has replaced the original, PUT "
          "the connector again. Otherwise delete it"};
}

class HttpWorker final : public connector::Worker {
 public:
  HttpWorker(connector::Context& context, connector::EventLoop& loop, const Settings& settings,
             const connector::StoredConnector& stored, std::string_view earlier_figures)
      : figures_(figures_from(earlier_figures)),
        parts_{.context = context,
               .loop = loop,
               .document = settings_of(stored.document),
               .settings = settings,
               .reach = stored.reach,
               .figures = figures_} {}

  Task<connector::RunResult<void>> run(const std::string& secret) override { return deliver(parts_, secret); }
  std::string figures() const override { return wire::to_json(figures_); }

 private:
  Figures figures_;
  const DeliveryParts parts_;
};

Task<void> probe_once(Endpoint& endpoint, Uuid id, std::stop_source& halt, Response& response) {
  const Payload probe = endpoint.probe(id);
  response = co_await endpoint.send(probe);
  halt.request_stop();
}

class HttpEngine final : public connector::Engine {
 public:
  using Stored = connector::StoredConnector;

  HttpEngine(connector::EventLoop& loop, Random& random, Settings settings)
      : Engine(http_traits()), loop_(loop), random_(random), settings_(std::move(settings)) {}

  RequestResult<connector::ParsedDocument> parse(std::string_view name,
                                                 const JsonValue& body) const override {
    HttpRequest request;
    if (auto fault = connector::read_strictly(body, request)) return *std::move(fault);

    request.endpoint.secrets_set = 0;
    request.endpoint.header_names.clear();
    return parse_document(name, static_cast<HttpDocument&&>(request));
  }

  Result<connector::Document> decode(std::string_view name, std::string_view json) const override {
    auto fields = wire::from_json<HttpDocument>(json, "the row of a connector");
    if (!fields) return std::move(fields).error();
    auto parsed = parse_document(name, *std::move(fields));
    if (!parsed) return Error{Errc::corrupt, "the row of a connector is invalid: " + parsed.error().error};
    return std::move(parsed->document);
  }

  bool lacks_secret_of(const connector::Document& sent, const connector::Document& stored) const override {
    if (stored.engine != kEngineName) return false;
    const HttpEndpoint& before = settings_of(stored).fields.endpoint;
    return (settings_of(sent).keeps_secrets && before.secrets_set > 0) ||
           (settings_of(sent).keeps_headers && !before.header_names.empty());
  }

  std::string complete_secret(std::string_view sent, std::string stored) const override {
    return webhook::complete_secret(sent, stored);
  }

  connector::Document complete_document(broker::Broker& /*broker*/, std::string_view /*name*/,
                                        connector::Document sent,
                                        const connector::Document* stored) const override {
    return stored != nullptr ? webhook::complete_document(std::move(sent), *stored) : sent;
  }

  // The addresses of a name are checked for each connection.
  std::optional<RequestError> admit(broker::Broker& broker, const connector::Document& wanted,
                                    connector::Reach reach) const override {
    const Document& document = settings_of(wanted);
    if (http_client::is_link_local_or_metadata(document.host))
      return RequestError{
          ErrorCode::egress_refused,
          fmt::format("{} is a link-local address or that of a metadata service", document.host)};
    if (networks_for(document, reach, settings_) == http_client::Networks::public_only &&
        !http_client::may_be_public(document.host))
      return RequestError{
          ErrorCode::egress_refused,
          fmt::format(
              "{} is not a public address; ask the operator to add it to QUEEN_CONNECTORS_PRIVATE_ENDPOINTS",
              document.host)};
    return broker.queries().state().require_upgrade_complete("HTTP delivery");
  }

  std::unique_ptr<connector::Worker> worker(connector::Context& context, const Stored& stored,
                                            std::string_view earlier_figures) const override {
    return std::make_unique<HttpWorker>(context, loop_, settings_, stored, earlier_figures);
  }

  Task<connector::RunResult<connector::Diagnosis>> check(const Checked& checked,
                                                         std::stop_token stop) const override {
    const Document& document = settings_of(checked.document);
    std::stop_source halt;
    const std::stop_callback on_stop(stop, [&halt] { halt.request_stop(); });
    Endpoint endpoint(loop_, document, checked.secret, halt.get_token());
    if (auto opened = endpoint.open(networks_for(document, checked.reach, settings_), settings_); !opened)
      co_return opened.error();

    Response response;
    std::vector<Task<void>> tasks;
    tasks.push_back(endpoint.run());
    tasks.push_back(probe_once(endpoint, make_uuid_v7(loop_.clock().wall_us(), random_), halt, response));
    co_await when_all(std::move(tasks));

    connector::Diagnosis found{.advice = advice_on(document.fields.endpoint)};
    if (!response.is_accepted())
      found.problems.push_back(response.failure(
          response.status != 0 ? "the endpoint should accept a signed request with the header queen-probe"
                               : "check the URL, and that the endpoint runs"));
    co_return found;
  }

  std::string view(broker::Broker& /*broker*/, const std::string& /*tenant*/, const Stored& stored,
                   const connector::ConnectorReport& report) const override {
    HttpView out{settings_of(stored.document).fields, stored.name, wire::Instant(stored.updated_us), false};
    HttpStatus& status = out.status.emplace();
    static_cast<Figures&>(status) = figures_from(report.figures);
    status.phase = report.status.phase.as(connector::Phase::error);
    status.since = report.status.since_us;
    status.messages = report.status.messages;
    status.advice = advice_on(out.endpoint);
    if (const auto& error = report.status.error)
      status.error = HttpFailure{
          .code = error->code.as(Code::broker), .message = error->message, .at = report.status.since_us};
    return wire::to_json(out);
  }

  std::string preview(broker::Broker& /*broker*/, const Stored& stored, bool /*has_secret*/,
                      bool changes_secret) const override {
    HttpView out{settings_of(stored.document).fields, stored.name};
    out.secret_changed = changes_secret;
    return wire::to_json(out);
  }

  std::string remainder(const connector::Document& /*document*/, std::string_view subject) const override {
    return fmt::format("The HTTP endpoint of {}, which has the messages that were delivered to it.", subject);
  }

 private:
  connector::EventLoop& loop_;
  Random& random_;
  const Settings settings_;
};

}  // namespace

std::unique_ptr<connector::Engine> make_engine(connector::EventLoop& loop, Random& random,
                                               Settings settings) {
  return std::make_unique<HttpEngine>(loop, random, std::move(settings));
}

}  // namespace queen::webhook
