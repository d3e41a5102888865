// The route table is a trie of path segments. A lookup tries the literal child, then `:name`, then `*name`,
// and backtracks if a branch has no handler for the method. The nodes visited are bounded by the table size.
#include <array>
#include <map>

#include "base/invariant.h"
#include "base/text.h"
#include "http/server.h"

namespace queen::http {

namespace {

constexpr std::size_t kMethods = static_cast<std::size_t>(Method::other) + 1;

// Removes and returns the first segment of `rest`, which must start with `/`.
std::string_view next_segment(std::string_view& rest) {
  rest.remove_prefix(1);
  const std::size_t end = std::min(rest.find('/'), rest.size());
  const std::string_view segment = rest.substr(0, end);
  rest.remove_prefix(end);
  return segment;
}

}  // namespace

struct Routes::Node {
  std::map<std::string, std::unique_ptr<Node>, std::less<>> literals;
  std::unique_ptr<Node> param;
  struct Leaf {
    Handler handler;
    std::string pattern;
  };
  using Leaves = std::array<Leaf, kMethods>;
  Leaves leaves;
  std::unique_ptr<Leaves> catch_all;  // matches any path below this node

  static const Leaf* at(const Leaves& leaves, Method method) {
    const Leaf& leaf = leaves[static_cast<std::size_t>(method)];
    return leaf.handler ? &leaf : nullptr;
  }

  const Leaf* find(Method method, std::string_view rest, std::vector<std::string>& params) const {
    if (rest.empty()) return at(leaves, method);
    if (const Leaf* leaf = find_below(method, rest, params)) return leaf;
    const Leaf* leaf = catch_all ? at(*catch_all, method) : nullptr;
    if (leaf != nullptr) params.push_back(percent_decode(rest.substr(1), PlusIs::plus));
    return leaf;
  }

  const Leaf* find_below(Method method, std::string_view rest, std::vector<std::string>& params) const {
    const std::string_view segment = next_segment(rest);
    if (const auto literal = literals.find(segment); literal != literals.end()) {
      if (const Leaf* leaf = literal->second->find(method, rest, params)) return leaf;
    }
    if (!param) return nullptr;
    params.push_back(percent_decode(segment, PlusIs::plus));
    if (const Leaf* leaf = param->find(method, rest, params)) return leaf;
    params.pop_back();
    return nullptr;
  }
};

std::shared_ptr<const Principal> Principal::of_node(std::string tenant) {
  auto sender = std::make_shared<Principal>();
  sender->tenant = std::move(tenant);
  sender->internal = true;
  return sender;
}

Routes::Routes() : root_(std::make_unique<Node>()) {}
Routes::~Routes() = default;
Routes::Routes(Routes&&) noexcept = default;

void Routes::add(Method method, std::string_view pattern, Handler handler) {
  INVARIANT(pattern.starts_with('/'), "route pattern '{}' does not start with /", pattern);
  Node* node = root_.get();
  Node::Leaves* leaves = nullptr;
  std::string_view rest = pattern;
  while (!rest.empty()) {
    const std::string_view segment = next_segment(rest);
    if (segment.starts_with('*')) {
      INVARIANT(rest.empty(), "route pattern '{}' has segments after its catch-all", pattern);
      if (!node->catch_all) node->catch_all = std::make_unique<Node::Leaves>();
      leaves = node->catch_all.get();
      break;
    }
    std::unique_ptr<Node>& next =
        segment.starts_with(':') ? node->param : node->literals[std::string(segment)];
    if (!next) next = std::make_unique<Node>();
    node = next.get();
  }
  if (leaves == nullptr) leaves = &node->leaves;
  Node::Leaf& slot = (*leaves)[static_cast<std::size_t>(method)];
  INVARIANT(!slot.handler, "route pattern '{}' is added twice for one method", pattern);
  slot = {std::move(handler), std::string(pattern)};
}

void Routes::fallback(Handler handler) {
  fallback_ = std::move(handler);
}

const Handler* Routes::match(Request& request) const {
  request.params.clear();
  const Node::Leaf* leaf =
      request.path.starts_with('/') ? root_->find(request.method, request.path, request.params) : nullptr;
  request.route = leaf != nullptr ? std::string_view(leaf->pattern) : std::string_view();
  if (leaf != nullptr) return &leaf->handler;
  return fallback_ ? &fallback_ : nullptr;
}

std::optional<std::pair<std::string_view, std::string_view>> take_parameter(std::string_view& query) {
  query.remove_prefix(std::min(query.find_first_not_of('&'), query.size()));
  if (query.empty()) return std::nullopt;
  const std::string_view item = query.substr(0, query.find('&'));
  query.remove_prefix(item.size());
  const std::string_view name = item.substr(0, item.find('='));
  return std::pair(name, item.substr(std::min(name.size() + 1, item.size())));
}

std::vector<std::pair<std::string, std::string>> Request::query_parameters() const {
  std::vector<std::pair<std::string, std::string>> out;
  constexpr std::size_t kUsualCountMax = 8;
  if (!query.empty()) out.reserve(kUsualCountMax);
  for (std::string_view rest = query; const auto item = take_parameter(rest);)
    out.emplace_back(percent_decode(item->first, PlusIs::space), percent_decode(item->second, PlusIs::space));
  return out;
}

std::optional<std::string> Request::query_value(std::string_view name) const {
  for (std::string_view rest = query; const auto item = take_parameter(rest);)
    if (percent_decode(item->first, PlusIs::space) == name)
      return percent_decode(item->second, PlusIs::space);
  return std::nullopt;
}

}  // namespace queen::http
