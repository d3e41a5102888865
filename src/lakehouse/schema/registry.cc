#include "schema/registry.h"

#include <algorithm>
#include <boost/url/parse.hpp>

#include "http_client/link_local.h"
#include "wire/json.h"

namespace queen::schema {
namespace {

// A response is larger than its document, because it has metadata, and the registry may escape more
// characters than encode_document() does.
constexpr std::size_t kResponseBytesMax = 4 * kDocumentBytesMax;
constexpr std::size_t kSubjectBytesMax = 1024;

struct Link {
  std::string name;
  std::string subject;
  std::int64_t version = 0;
};
BOOST_DESCRIBE_STRUCT(Link, (), (name, subject, version))

struct Registered {
  std::optional<std::string> schema;
  std::optional<std::string> schema_type;
  std::optional<std::vector<Link>> references;
};
BOOST_DESCRIBE_STRUCT(Registered, (), (schema, schema_type, references))

Error exceeds_limits() {
  return {Errc::invalid,
          fmt::format(
              "the schema exceeds {} bytes, {} references or {} bytes in a reference; register a smaller one",
              kDocumentBytesMax, kReferencesMax, kSubjectBytesMax)};
}

// 40401 to 40403 are a missing subject, version and schema. A wrong path has the code 404, or none.
bool says_not_found(const s3::HttpReply& reply) {
  JsonScanner scanner(reply.body);
  JsonFields fields;
  const JsonValue* code = reply.status == 404 && fields.read(scanner) ? fields.find("error_code") : nullptr;
  return code != nullptr && integer_of(*code) >= 40401 && integer_of(*code) <= 40403;
}

const char* remedy_for(int status) {
  if (status == 401 || status == 403) return "check its user and password, and their permissions";
  if (status == 429 || status >= 500) return "check the registry";
  return status / 100 == 3 ? "redirects are not followed, so set the final URL" : "check its URL";
}

Result<Registered> read_reply(const Result<s3::HttpReply>& reply) {
  if (!reply) return Error{Errc::unavailable, "cannot reach the schema registry: " + reply.error().what};
  if (says_not_found(*reply)) return Error{Errc::not_found, "the schema registry has no schema with this id"};
  if (reply->status == 200 && reply->body.find("\"schema\"") != std::string::npos) {
    if (reply->too_large) return exceeds_limits();
    auto registered = wire::from_json<Registered>(to_valid_utf8(reply->body), "the response");
    if (registered && registered->schema) return registered;
  }
  return Error{Errc::unavailable, fmt::format("the schema registry answered with HTTP {} and no schema; {}",
                                              reply->status, remedy_for(reply->status))};
}

// Follows the references depth first, one request at a time. The pending request owns it.
class Lookup : public std::enable_shared_from_this<Lookup> {
 public:
  Lookup(const std::string& url, s3::HttpClient& http, std::stop_token stop, Registry::Done done)
      : url_(url), http_(http), stop_(std::move(stop)), done_(std::move(done)) {}

  void request(std::string name, const std::string& target) {
    path_.push_back({{std::move(name), ""}, {}});
    http_.send({.url = url_ + target,
                .headers = {"Accept: application/vnd.schemaregistry.v1+json, application/json"},
                .response_bytes_max = kResponseBytesMax,
                .stop = stop_},
               [self = shared_from_this()](const Result<s3::HttpReply>& reply) {
                 if (const Status taken = self->take(read_reply(reply)); !taken)
                   return self->done_(taken.error());
                 self->advance();
               });
  }

 private:
  struct Step {
    Reference schema;
    std::vector<Link> links;  // not followed yet; the next is the last
  };

  Status take(Result<Registered> found) {
    const bool is_root = path_.size() == 1;
    if (!found && found.error().code == Errc::not_found && !is_root)
      return Error{Errc::invalid, "the schema refers to one that the registry does not have"};
    if (!found) return found.error();
    if (is_root && found->schema_type) {
      const auto type = parse_type(*found->schema_type);
      if (!type) return type.error();
      document_.type = *type;
    }
    Step& step = path_.back();
    step.schema.text = std::move(*found->schema);
    if (found->references) step.links.assign(found->references->rbegin(), found->references->rend());
    text_bytes_ += step.schema.text.size();
    const auto too_long = [](const Link& link) {
      return link.name.size() + link.subject.size() > kSubjectBytesMax;
    };
    if (text_bytes_ > kDocumentBytesMax || step.links.size() > kReferencesMax ||
        std::ranges::any_of(step.links, too_long))
      return exceeds_limits();
    return {};
  }

  void advance() {
    while (path_.size() > 1 || !path_.back().links.empty()) {
      Step& step = path_.back();
      if (step.links.empty()) {
        document_.references.push_back(std::move(step.schema));
        path_.pop_back();
        continue;
      }
      const Link link = std::move(step.links.back());
      step.links.pop_back();
      if (std::ranges::count(document_.references, link.name, &Reference::name) > 0) continue;
      if (std::ranges::any_of(path_, [&](const Step& outer) { return outer.schema.name == link.name; }))
        return done_(Error{Errc::invalid, "the references of the schema are circular"});
      if (document_.references.size() + path_.size() > kReferencesMax) return done_(exceeds_limits());
      // Old values still need a version that was soft-deleted.
      return request(link.name, fmt::format("/subjects/{}/versions/{}?deleted=true",
                                            percent_encode_name(link.subject), link.version));
    }
    document_.text = std::move(path_.back().schema.text);
    if (encode_document(document_).size() > kDocumentBytesMax) return done_(exceeds_limits());
    done_(std::move(document_));
  }

  const std::string& url_;
  s3::HttpClient& http_;
  const std::stop_token stop_;
  Registry::Done done_;
  std::vector<Step> path_;
  Document document_;
  std::size_t text_bytes_ = 0;
};

class RestRegistry final : public Registry {
 public:
  RestRegistry(std::string url, std::unique_ptr<s3::HttpClient> http)
      : url_(std::move(url)), http_(std::move(http)) {}

  void fetch(SchemaId id, std::stop_token stop, Done done) override {
    std::make_shared<Lookup>(url_, *http_, std::move(stop), std::move(done))
        ->request("", fmt::format("/schemas/ids/{}", id));
  }

 private:
  const std::string url_;
  const std::unique_ptr<s3::HttpClient> http_;  // last, because destroying it ends the lookups
};

}  // namespace

Status check_registry_url(const std::string& url, bool untrusted) {
  const auto parsed = boost::urls::parse_absolute_uri(url);
  if (!parsed || (parsed->scheme() != "http" && parsed->scheme() != "https") || parsed->host().empty() ||
      parsed->has_userinfo() || parsed->has_query() || (parsed->has_port() && parsed->port_number() == 0))
    return Error{Errc::invalid, "must be http(s)://host[:port][/path], without credentials or a query"};
  if (untrusted && http_client::is_link_local_or_metadata(parsed->host_address()))
    return Error{Errc::invalid, "must not be a link-local or metadata address"};
  return {};
}

std::unique_ptr<Registry> make_registry(std::string url, std::unique_ptr<s3::HttpClient> http) {
  while (url.ends_with('/')) url.pop_back();
  return std::make_unique<RestRegistry>(std::move(url), std::move(http));
}

}  // namespace queen::schema
