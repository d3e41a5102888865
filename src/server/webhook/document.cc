#include "webhook/document.h"

#include <openssl/err.h>
#include <openssl/pem.h>

#include <algorithm>
#include <boost/url/parse.hpp>
#include <memory>
#include <ranges>
#include <set>

#include "base/strings.h"
#include "base/text.h"
#include "connector/model/host_patterns.h"
#include "machine/commands/command.h"
#include "request/names.h"

namespace queen::webhook {
namespace {

using connector::DocumentFault;
using connector::invalid_document;

// Sets `host` and `port`, and returns the URL's origin.
RequestResult<std::string> read_url(Document& document) {
  const auto url = boost::urls::parse_uri(document.fields.endpoint.url);
  const bool is_https = url && url->scheme_id() == boost::urls::scheme::https;
  if (!url || (!is_https && url->scheme_id() != boost::urls::scheme::http))
    return invalid_document(
        "endpoint.url must be a URL such as https://example.com/hook, with spaces and letters beyond ASCII "
        "percent-encoded");
  if (url->has_userinfo())
    return invalid_document(
        "endpoint.url must have no user or password, because it is not sealed; set Authorization in "
        "endpoint.headers");

  document.host = lower_ascii(url->encoded_host_address());
  document.port = url->has_port() ? url->port_number() : (is_https ? 443 : 80);
  if (!connector::is_name_or_address(document.host) || document.port == 0)
    return invalid_document(
        "endpoint.url must have a host name or an IP address, and a port from 1 to 65535 or none");
  if (!is_https && document.fields.endpoint.ca_cert)
    return invalid_document("endpoint.caCert needs an https URL");
  return fmt::format("{}://[{}]:{}", is_https ? "https" : "http", document.host, document.port);
}

bool has_certificate(std::string_view pem) {
  const std::unique_ptr<BIO, decltype(&BIO_free)> text(
      BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free);
  const std::unique_ptr<X509, decltype(&X509_free)> first(
      PEM_read_bio_X509(text.get(), nullptr, nullptr, nullptr), X509_free);
  ERR_clear_error();
  return first != nullptr;
}

// The delivery sets these, or they would change how the request is framed or routed.
bool is_reserved_header(std::string_view lower) {
  constexpr auto kReserved =
      std::to_array<std::string_view>({"connection", "content-encoding", "content-length", "content-type",
                                       "expect", "host", "te", "trailer", "transfer-encoding", "upgrade"});
  return lower.starts_with("webhook-") || lower.starts_with("queen-") ||
         std::ranges::contains(kReserved, lower);
}

DocumentFault check_headers(std::map<std::string, std::string>& headers) {
  constexpr std::size_t kHeadersMax = 32, kHeaderBytesMax = 16 << 10;
  const auto is_control = [](char c) { return static_cast<unsigned char>(c) < ' ' || c == '\x7f'; };

  std::set<std::string> names;
  std::size_t bytes = 0;
  for (auto& [name, value] : headers) {
    if (name.empty() || !is_alphanumeric_or(name, "-_."))
      return invalid_document("a name in endpoint.headers must have only letters, digits, -, _ and dots");
    if (is_reserved_header(lower_ascii(name)))
      return invalid_document("endpoint.headers cannot set {}", name);
    if (!names.insert(lower_ascii(name)).second)
      return invalid_document("endpoint.headers has {} twice", name);

    value = trim(value);
    if (value.empty() || std::ranges::any_of(value, is_control))
      return invalid_document("endpoint.headers.{} must be one line, and not empty", name);
    bytes += name.size() + value.size();
  }

  if (headers.size() <= kHeadersMax && bytes <= kHeaderBytesMax) return std::nullopt;
  return invalid_document("endpoint.headers may have {} headers, with {} bytes together", kHeadersMax,
                          kHeaderBytesMax);
}

// Moves the credentials out of the document, which keeps only their count and names.
RequestResult<Credentials> take_credentials(Document& document) {
  HttpEndpoint& endpoint = document.fields.endpoint;
  Credentials taken = std::exchange(static_cast<Credentials&>(endpoint), {});
  document.keeps_secrets = !taken.secrets;
  document.keeps_headers = !taken.headers;

  if (taken.secrets) {
    endpoint.secrets_set = static_cast<std::uint32_t>(taken.secrets->size());
    for (std::string& secret : *taken.secrets) secret = trim(secret);
    if (!std::ranges::all_of(*taken.secrets,
                             [](const auto& secret) { return signing_key(secret).has_value(); }))
      return invalid_document(
          "each of endpoint.secrets must be whsec_ and 24 to 64 bytes in base64, as from: echo "
          "whsec_$(openssl rand -base64 32)");
  }

  if (taken.headers) {
    if (auto fault = check_headers(*taken.headers)) return *std::move(fault);
    endpoint.header_names = *taken.headers | std::views::keys | std::ranges::to<std::vector>();
  }
  return taken;
}

DocumentFault complete_sink(std::string_view name, HttpSink& sink) {
  if (sink.consumer_group.empty()) sink.consumer_group = fmt::format("http-{}", name);
  if (sink.consumer_group == machine::kQueueMode)
    return invalid_document("sink.consumerGroup must not be {}", machine::kQueueMode);
  if (!request::names_fit(kDefaultTenant, sink.queue, request::kDefaultPartition, sink.consumer_group))
    return invalid_document("sink.queue and sink.consumerGroup must have at most {} bytes together",
                            request::kNameBudgetBytes - kDefaultTenant.size());

  auto filter = connector::filter_of(sink.where);
  if (!filter) return std::move(filter).error();
  if (sink.where) sink.where->json = *std::move(filter);
  return std::nullopt;
}

}  // namespace

const Document& settings_of(const connector::Document& document) {
  return std::any_cast<const Document&>(document.settings);
}

RequestResult<connector::ParsedDocument> parse_document(std::string_view name, HttpDocument fields) {
  Document document{.fields = std::move(fields), .host = {}};
  HttpEndpoint& endpoint = document.fields.endpoint;
  endpoint.url = trim(endpoint.url);

  const auto origin = read_url(document);
  if (!origin) return origin.error();
  if (endpoint.ca_cert && !has_certificate(*endpoint.ca_cert))
    return invalid_document("endpoint.caCert must be the text of a PEM file with a certificate");
  const auto credentials = take_credentials(document);
  if (!credentials) return credentials.error();
  if (auto fault = complete_sink(name, document.fields.sink)) return *std::move(fault);

  const bool keeps_some = document.keeps_secrets || document.keeps_headers;
  const std::string sent = wire::to_json(*credentials);
  const HttpSink& sink = document.fields.sink;
  return connector::ParsedDocument{.document = {.engine = kEngineName,
                                                .enabled = document.fields.enabled,
                                                .queues = {sink.queue},
                                                .consumer_group = sink.consumer_group,
                                                .connections = sink.concurrency,
                                                .secret_scope = fmt::format("{} {} {}", kEngineName, *origin,
                                                                            endpoint.ca_cert.value_or("")),
                                                .json = wire::to_json(document.fields),
                                                .settings = document},
                                   .secret = keeps_some ? sent : complete_secret(sent, ""),
                                   .keeps_secret = keeps_some,
                                   .keeps_settings = keeps_some};
}

connector::Document complete_document(connector::Document sent, const connector::Document& stored) {
  auto& document = std::any_cast<Document&>(sent.settings);
  const HttpEndpoint& before = settings_of(stored).fields.endpoint;
  if (document.keeps_secrets) document.fields.endpoint.secrets_set = before.secrets_set;
  if (document.keeps_headers) document.fields.endpoint.header_names = before.header_names;

  sent.json = wire::to_json(document.fields);
  return sent;
}

Credentials credentials_of(std::string_view secret) {
  return wire::from_json<Credentials>(secret, "credentials").value_or(Credentials());
}

std::string complete_secret(std::string_view sent, std::string_view stored) {
  Credentials all = credentials_of(sent);
  const Credentials before = credentials_of(stored);
  if (!all.secrets) all.secrets = before.secrets;
  if (!all.headers) all.headers = before.headers;

  if (all.secrets && all.secrets->empty()) all.secrets.reset();
  if (all.headers && all.headers->empty()) all.headers.reset();
  return all.secrets || all.headers ? wire::to_json(all) : "";
}

std::optional<Bytes> signing_key(std::string_view secret) {
  constexpr std::string_view kPrefix = "whsec_";
  constexpr std::size_t kKeyBytesMin = 24, kKeyBytesMax = 64;
  if (secret.starts_with(kPrefix)) secret.remove_prefix(kPrefix.size());

  auto key = base64_decode(secret);
  return key && key->size() >= kKeyBytesMin && key->size() <= kKeyBytesMax ? std::move(key) : std::nullopt;
}

}  // namespace queen::webhook
