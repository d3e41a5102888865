// Writes the OpenAPI document from the declarations of the routes.
#include <map>

#include "api/route.h"
#include "base/invariant.h"

namespace queen::api {
namespace {

constexpr const wire::Shape* kErrorShape = &wire::kShape<ErrorBody, wire::Use::write>;
constexpr Route::Alternative kCommonErrors[] = {
    {400, "A field is missing or invalid.", kErrorShape},
    {401, "The token is missing or invalid.", kErrorShape},
    {403, "The token, the tenant or the calling web page may not do this.", kErrorShape},
    {413, "The body, a name or a planned command is too large.", kErrorShape},
    {429, "The broker is overloaded, or a rate limit is reached. See Retry-After.", kErrorShape},
    {500, "Internal broker error.", kErrorShape},
    {503, "Unavailable; a write may have taken effect, unless the code is memory_pressure.", kErrorShape},
    {507, "Disk usage is above the watermark. Reads, acks and deletes still work.", kErrorShape}};

// Indexed by Method and by Access.
constexpr std::string_view kMethodNames[] = {"get", "head", "post", "put", "delete"};
constexpr std::string_view kAccessNames[] = {"public", "read-only", "write-only", "read-write", "admin"};

struct Pattern {
  std::string path;  // with {name} for :name and *name
  std::vector<std::string_view> names;
};
Pattern parse_pattern(std::string_view pattern) {
  Pattern out;
  for (std::size_t at = 0; at < pattern.size();) {
    const std::size_t end = std::min(pattern.find('/', at + 1), pattern.size());
    const std::string_view segment = pattern.substr(at + 1, end - at - 1);
    out.path += '/';
    if (segment.starts_with(':') || segment.starts_with('*')) {
      out.names.push_back(segment.substr(1));
      out.path.append("{").append(segment.substr(1)).append("}");
    } else {
      out.path += segment;
    }
    at = end;
  }
  return out;
}

class DocumentWriter {
 public:
  explicit DocumentWriter(std::string& text) : out_(text) {}

  void write(std::span<const Route> routes, std::string_view version) {
    out_.open('{').name("openapi").text("3.1.0").name("info").open('{').name("title").text("Queen");
    out_.name("description")
        .text("Wherever the schema of a request has an object, `[]` is accepted for `{}`.");
    out_.name("version").text(version).raw(R"("license":{"name":"Apache-2.0","identifier":"Apache-2.0"})");
    // The empty alternative stands for a node without JWT_ENABLED.
    out_.close('}').name("security").raw(R"([{"bearerToken":[]},{}])").name("paths").open('{');
    for (const Route& first : routes) {
      if (&*std::ranges::find(routes, first.pattern, &Route::pattern) != &first) continue;
      out_.name(parse_pattern(first.pattern).path).open('{');
      for (const Route& route : routes)
        if (route.pattern == first.pattern) write_operation(route);
      out_.close('}');
    }
    out_.close('}').name("components").open('{').name("securitySchemes");
    out_.raw(R"({"bearerToken":{"type":"http","scheme":"bearer","bearerFormat":"JWT","description":)"
             R"("Required if JWT_ENABLED is on. Its roles must pass the operation's x-queen-access."}})");
    out_.name("responses").open('{');
    for (const auto& [status, description, shape] : kCommonErrors) {
      out_.name(fmt::format("Error{}", status));
      write_response(status, {description, {shape}});
    }
    out_.close('}').name("schemas");
    schemas_.write_definitions();
    out_.close('}').close('}');
  }

 private:
  struct Content {
    std::string_view description;
    std::vector<const wire::Shape*> shapes;  // alternatives
    std::string_view example{}, other_type{};
  };

  void write_operation(const Route& route) {
    const Route::Documentation& doc = route.doc;
    INVARIANT(!doc.description.empty(), "route {} lacks describe()", route.pattern);
    out_.name(kMethodNames[static_cast<std::size_t>(route.method)]).open('{');
    out_.name("operationId").text(doc.id).name("tags").open('[').text(doc.tag).close(']');
    out_.name("summary").text(doc.summary).name("description").text(doc.description);
    out_.name("x-queen-access").text(kAccessNames[static_cast<std::size_t>(route.permission.access)]);
    write_parameters(route);
    if (route.input.body != nullptr) {
      out_.name("requestBody").open('{').name("required").boolean(route.input.body_required);
      write_content({{}, {route.input.body}, doc.request_example, doc.binary_request});
      out_.close('}');
    }
    write_responses(doc);
    out_.close('}');
  }

  void write_parameters(const Route& route) {
    out_.name("parameters").open('[');
    for (const std::string_view name : parse_pattern(route.pattern).names) {
      out_.open('{').name("name").text(name).name("in").text("path").name("required").boolean(true);
      out_.name("schema").raw(R"({"type":"string","minLength":1})").close('}');
    }
    for (const wire::Shape* query : route.input.queries)
      for (const wire::Field& one : query->fields) {
        out_.open('{').name("name").text(one.name).name("in").text("query");
        out_.name("required").boolean(one.rule->is_required).name("schema");
        schemas_.write_parameter(*query, one);
        out_.close('}');
      }
    out_.close(']');
  }

  void write_responses(const Route::Documentation& doc) {
    std::map<int, Content> own{
        {doc.status, {"Success.", doc.replies, doc.response_example, doc.binary_response}}};
    for (const auto& [status, description, shape] : doc.alternatives) {
      own[status].description = description;
      if (shape != nullptr) own[status].shapes.push_back(shape);
    }
    out_.name("responses").open('{');
    for (const auto& [status, description, shape] : kCommonErrors) {
      if (!own.contains(status))
        out_.raw(fmt::format(R"("{0}":{{"$ref":"#/components/responses/Error{0}"}})", status));
      else if (std::ranges::count(own[status].shapes, shape) == 0)
        own[status].shapes.push_back(shape);
    }
    for (const auto& [status, content] : own) {
      out_.name(std::to_string(status));
      write_response(status, content);
    }
    out_.close('}');
  }

  void write_response(int status, Content content) {
    // Invalid query parameters and oversized bodies are rejected in plain text.
    if (status == 400 || status == 413) content.other_type = "text/plain";
    out_.open('{').name("description").text(content.description);
    write_content(content);
    out_.close('}');
  }

  void write_content(const Content& content) {
    if (content.shapes.empty() && content.other_type.empty()) return;
    out_.name("content").open('{');
    if (!content.shapes.empty()) {
      out_.name("application/json").open('{').name("schema");
      const wire::Shape any{.kind = wire::Kind::variant, .children = content.shapes};
      schemas_.write(content.shapes.size() == 1 ? *content.shapes[0] : any);
      if (!content.example.empty()) out_.name("example").raw(content.example);
      out_.close('}');
    }
    if (!content.other_type.empty())
      out_.name(content.other_type)
          .raw(content.other_type == "text/plain" ? R"({"schema":{"type":"string"}})"
                                                  : R"({"schema":{"type":"string","format":"binary"}})");
    out_.close('}');
  }

  JsonWriter out_;
  wire::SchemaWriter schemas_{out_, "#/components/schemas/"};
};

}  // namespace

std::string openapi_document(std::span<const Route> routes, std::string_view version) {
  std::string text;
  DocumentWriter(text).write(routes, version);
  return text;
}

}  // namespace queen::api
