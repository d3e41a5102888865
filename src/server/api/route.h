// The declaration of a route. Parsing, input limits, `Queen-Ignored`, roles, grants, the proxy's rules, the
// audit log, scheduling and OpenAPI all follow from it. CONTRIBUTING.md has an example.
#pragma once

#include <any>

#include "api/request.h"
#include "auth/access.h"
#include "wire/content.h"

namespace queen::api {

using auth::Access;
using auth::Action;
using auth::Decision;
using auth::Feature;
using auth::Names;
using auth::Operation;
using auth::Permission;
using auth::Resource;
using auth::Scope;
using http::Method;
using wire::field;
using wire::Instant;
using wire::Omitted;

inline constexpr Permission kRead{Access::read_only, Scope::read, Operation::read};
inline constexpr Permission kReadOffsets{Access::read_only, Scope::consume, Operation::read};
inline constexpr Permission kConsume{Access::read_write, Scope::consume, Operation::delivery};
inline constexpr Permission kConfigure{Access::read_write, Scope::queue_admin, Operation::configure};
inline constexpr Permission kAdminister{Access::admin, Scope::queue_admin, Operation::configure};
inline constexpr Permission kInspectNode{Access::read_only, Scope::node, Operation::read};
inline constexpr Permission kAdministerNode{Access::admin, Scope::node, Operation::configure};

// Which resources a route touches, for the caller's grants. There is no default.
struct Touches {
  enum class Where : std::uint8_t { nothing, path, messages, cluster, input, results };
  constexpr explicit Touches(Where found, Action needed = Action::all) : where(found), action(needed) {}
  Where where;
  Action action;
};
// The `:queue`, `:partition` and `:group` of the path; one that the pattern lacks stands for every name. This
// and the next are decided before the handler runs.
constexpr Touches in_path(Action action) {
  return Touches(Touches::Where::path, action);
}
constexpr Touches on_cluster(Action action) {
  return Touches(Touches::Where::cluster, action);
}
// Reads the messages of the `:queue` of the path, or figures on them that name no group.
inline constexpr Touches kMessagesInPath{Touches::Where::messages, Action::read};
// What the input names. The handler passes that to Request::authorize() once it has parsed it, so that the
// decision cannot read it differently. Until then, a caller with grants can neither submit nor succeed.
inline constexpr Touches kInInput{Touches::Where::input};
// A listing, which leaves out what Request::rights() do not allow. It cannot succeed without asking for them.
inline constexpr Touches kInResults{Touches::Where::results};
// A listing of what is in queues (visibility.h). If nothing of its `?queue` or `:group` may be read, it is
// refused, since an empty list would mislead.
inline constexpr Touches kInVisibleQueues{Touches::Where::results, Action::read};
// Nothing of a tenant. For Scope::node, the guard requires a grant on the cluster.
inline constexpr Touches kNoResource{Touches::Where::nothing};

enum class Cost : bool {
  bounded,  // by the size of the request; the handler must not block
  scan,     // grows with the tenant's data; the handler starts after Request::scan()
};

// A handler takes a Request& and any of these by value. Invalid input gets 400 before the handler runs.
template <class T>
struct Query : T {};  // its errors are plain text, unless T has a kCode
template <class T>
struct Body : T {};
template <class T>
struct OptionalBody : std::optional<T> {};  // empty if the body is blank

// A handler returns a Reply, or a Task of one. It is made from one of the described types T, which is
// rendered at once, from an error, or from a complete response.
template <class... T>
struct Reply : RequestResult<http::Response> {
  using Base = RequestResult<http::Response>;
  // NOLINTBEGIN: implicit by design
  Reply(RequestError failure) : Base(std::move(failure)) {}
  Reply(http::Response response) : Base(std::move(response)) {}
  template <class Value>
    requires(std::is_same_v<Value, T> || ...)
  Reply(const Value& body) : Base(json_response(200, body)) {}
  // NOLINTEND
};

struct RaftGroupQuery {
  std::int64_t group = 0;
  std::optional<std::uint64_t> node;
  static constexpr std::array kFields{
      field("group", "The Raft group.").range(0),
      field("node", "The node that must respond. By default it is this one, if it has the group.").range(1)};
};
BOOST_DESCRIBE_STRUCT(RaftGroupQuery, (), (group, node))

// Made by route(), and completed by chaining the methods. All texts have static storage.
struct Route {
  struct Alternative {
    int status;
    std::string_view description;
    const wire::Shape* shape;  // null if there is no JSON body
  };
  struct Documentation {
    std::string_view id, tag, summary, description, request_example, response_example;
    std::string_view binary_request, binary_response;  // media types
    int status = 200;
    std::vector<const wire::Shape*> replies;
    std::vector<Alternative> alternatives;
  };
  struct Input {
    std::vector<const wire::Shape*> queries;
    const wire::Shape *body = nullptr, *flat_body = nullptr;
    bool body_required = false;
    std::optional<UnknownName> unknown_names;
    BodyChecks checks = BodyChecks::all;
    std::vector<UnsupportedInput> unsupported{};
  };
  enum class Barrier : std::uint8_t { none, once, always };
  // With placement, `of_node` and `of_all_nodes` mean group 0. Without it, they mean `of_tenant` and `every`.
  enum class Groups : std::uint8_t { of_tenant, of_node, named, every, of_all_nodes };

  Method method;
  std::string_view pattern;  // see http::Routes
  Permission permission;
  Touches touches;
  Cost cost;
  void (*handler)(const std::shared_ptr<Request>&) = nullptr;
  Input input{};
  Barrier barrier = Barrier::none;
  Groups groups = permission.scope == Scope::node && touches.where == Touches::Where::nothing
                      ? Groups::of_node
                      : Groups::of_tenant;
  bool stores_only_messages = false;
  http::Response (*render_error)(const RequestError&) = error_response;
  std::function<void(const SharedContext&)> prepare{};
  std::any state{};  // what the routes of another module need beyond the Context
  Documentation doc{};

  // Whether it is a pop or a fetch, whose handlers call Request::long_poll().
  bool may_long_poll() const {
    return permission.operation == Operation::delivery &&
           (method == Method::get || permission.access == Access::read_only);
  }

  bool is_pop() const { return may_long_poll() && permission.access != Access::read_only; }
  bool may_have_effect() const {
    return is_pop() || (method != Method::get && permission.access != Access::read_only);
  }

  // Required. `id` is the operationId.
  Route& describe(std::string_view id, std::string_view summary, std::string_view description) {
    return set(doc.id, id).set(doc.summary, summary).set(doc.description, description);
  }
  // JSON bodies; either may be empty.
  Route& example(std::string_view request, std::string_view response) {
    return set(doc.request_example, request).set(doc.response_example, response);
  }
  // Media types that it accepts or returns besides JSON; either may be empty.
  Route& binary(std::string_view request, std::string_view response) {
    return set(doc.binary_request, request).set(doc.binary_response, response);
  }
  // The status of success, in place of 200.
  Route& status(int code) { return set(doc.status, code); }
  // A further response; T is void if it has no body. Every route may return an ErrorBody with 400, 401, 403,
  // 413, 429, 500, 503 and 507.
  template <class T = ErrorBody>
  Route& responds(int code, std::string_view description) {
    doc.alternatives.push_back({code, description, nullptr});
    if constexpr (!std::is_void_v<T>) doc.alternatives.back().shape = &wire::kShape<T, wire::Use::write>;
    return *this;
  }
  // Renders the handler's errors, an invalid Body and an expired deadline.
  Route& errors(http::Response (*render)(const RequestError&)) { return set(render_error, render); }

  // Declares input that the handler reads itself, by hand or with read_query() and read_body().
  template <class T>
  Route& query() {
    input.queries.push_back(&wire::kShape<T, wire::Use::read>);
    return *this;
  }
  template <class T>
  Route& body() {
    return optional_body<T>().set(input.body_required, true);
  }
  template <class T>
  Route& optional_body() {
    return set(input.body, &wire::kShape<T, wire::Use::read>);
  }
  // Further fields that the handler accepts at the body's top level. OpenAPI does not list them.
  template <class T>
  Route& flat_body() {
    return set(input.flat_body, &wire::kShape<T, wire::Use::read>);
  }
  // For the query and the body's top level. By default misspelled names are rejected and others are reported.
  // A deletion rejects all, because any of them may be meant to narrow it.
  Route& unknown_names(UnknownName treatment) { return set(input.unknown_names, treatment); }
  Route& body_checks(BodyChecks checks) { return set(input.checks, checks); }
  // A field of the body is not found with BodyChecks::none.
  Route& unsupported(UnsupportedInput one) {
    input.unsupported.push_back(one);
    return *this;
  }

  // The handler reads the store, so it runs after Request::catch_up(). It then needs a leader.
  Route& consistent() { return set(barrier, Barrier::always); }
  // The handler checks quotas or switches, so the node must have caught up once since its start.
  Route& checks_quotas() { return set(barrier, Barrier::once); }
  // Its input becomes no rows of the store, so Request::reserve() charges it for fewer copies.
  Route& only_messages() { return set(stores_only_messages, true); }
  // Runs in the Raft group that the parameter `group` names, by default 0, instead of the tenant's.
  Route& in_named_group() { return query<RaftGroupQuery>().set(groups, Groups::named); }
  // Runs in all Raft groups at once, and responds with the first error, or else as group 0 does.
  Route& in_every_group() { return set(groups, Groups::every); }
  // The same for the groups of which every node is a member.
  Route& in_groups_of_all_nodes() { return set(groups, Groups::of_all_nodes); }
  // For a route of the node that reports on the tenant's group too, so that it is relayed like the tenant's.
  Route& in_tenant_group() { return set(groups, Groups::of_tenant); }
  // `setup` runs for each replica before its first request.
  Route& on_start(std::function<void(const SharedContext&)> setup) { return set(prepare, std::move(setup)); }

 private:
  template <class T>
  Route& set(T& part, std::type_identity_t<T> value) {
    part = std::move(value);
    return *this;
  }
};

namespace binding {

template <class T>
void declare(Route& route, Query<T>*) {
  route.query<T>();
}
template <class T>
void declare(Route& route, Body<T>*) {
  route.body<T>();
}
template <class T>
void declare(Route& route, OptionalBody<T>*) {
  route.optional_body<T>();
}
template <class... T>
void declare(Route& route, Reply<T...>*) {
  route.doc.replies = {&wire::kShape<T, wire::Use::write>...};
}
template <class T>
void declare(Route& route, Task<T>*) {
  declare(route, static_cast<T*>(nullptr));
}

// These return false once they have responded with an error.
bool accept_query(Request& request, const wire::Shape& shape, void* out);
bool accept_body(Request& request, const wire::Shape& shape, void* out);
template <class T>
bool accept(Request& request, Query<T>& out) {
  return accept_query(request, wire::kShape<T, wire::Use::read>, static_cast<T*>(&out));
}
template <class T>
bool accept(Request& request, Body<T>& out) {
  return accept_body(request, wire::kShape<T, wire::Use::read>, static_cast<T*>(&out));
}
template <class T>
bool accept(Request& request, OptionalBody<T>& out) {
  return request.http.body.find_first_not_of(" \t\r\n") == std::string::npos ||
         accept_body(request, wire::kShape<T, wire::Use::read>, &out.emplace());
}

// Keeps a request alive while its handler runs, and sends the result.
struct Finish {
  void operator()(RequestResult<http::Response>&& result) const;
  std::shared_ptr<Request> request;
};

template <auto handler, class Returned, class... Argument>
void bind(Route& route, Returned (*)(Request&, Argument...)) {
  declare(route, static_cast<Returned*>(nullptr));
  (declare(route, static_cast<Argument*>(nullptr)), ...);
  route.handler = [](const std::shared_ptr<Request>& request) {
    const auto run = [&request](Argument... arguments) {
      if (!(accept(*request, arguments) && ...)) return;
      if constexpr (requires { typename Returned::promise_type; })
        start(handler(*request, std::move(arguments)...), Finish{request});
      else
        Finish{request}(handler(*request, std::move(arguments)...));
    };
    run(Argument()...);
  };
}

}  // namespace binding

template <auto handler>
Route route(Method method, std::string_view pattern, Permission permission, Touches touches, Cost cost) {
  Route out{method, pattern, permission, touches, cost};
  binding::bind<handler>(out, handler);
  return out;
}

// Serves a route. Its requests share `contexts`.
void add_route(http::Routes& routes, Route route, std::shared_ptr<const Contexts> contexts);

// Returns the OpenAPI 3.1 document.
std::string openapi_document(std::span<const Route> routes, std::string_view version);

}  // namespace queen::api
