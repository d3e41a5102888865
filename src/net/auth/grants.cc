#include "auth/grants.h"

#include <fmt/format.h>

#include "base/text.h"
#include "json/reader.h"
#include "wire/json.h"

namespace queen::auth {
namespace {

using ActionSet = std::uint32_t;
template <class... Actions>
constexpr ActionSet set_of(Actions... actions) {
  return ((ActionSet{1} << static_cast<int>(actions)) | ...);
}

constexpr auto& kActionNames = wire::shapes::Enumerators<Action>::kNames;

using NameField = wire::Omitted<std::string> ResourceFields::*;
struct KindRow {
  std::string_view name;
  NameField field;
  ActionSet actions;
};
// Indexed by ResourceKind.
constexpr auto kResourceKinds = [] {
  using enum Action;
  constexpr ActionSet kOfKafka = set_of(describe, describe_configs, alter_configs, all);
  return std::to_array<KindRow>(
      {{"queue", &ResourceFields::queue,
        kOfKafka | set_of(produce, consume, read, manage, fetch, create, delete_, alter)},
       {"kv", &ResourceFields::kv, set_of(read, write)},
       {"timers", &ResourceFields::timers, set_of(read, write)},
       {"kafkaGroup", &ResourceFields::kafka_group, kOfKafka | set_of(consume, delete_)},
       {"transactionalId", &ResourceFields::transactional_id, set_of(write, describe, all)},
       {"cluster", &ResourceFields::cluster,
        kOfKafka | set_of(read, manage, create, alter, idempotent_write, cluster_action)},
       {"namespace", &ResourceFields::namespace_, set_of(manage)},
       {"task", &ResourceFields::task, set_of(manage)}});
}();

const KindRow& row_of(ResourceKind kind) {
  return kResourceKinds.at(static_cast<std::size_t>(kind));
}

// Kafka's operations include each other as in its StandardAuthorizer.
constexpr ActionSet included_in(Action action) {
  using enum Action;
  switch (action) {
    case consume:
      return set_of(consume, fetch, describe);
    case read:
      return set_of(read, fetch, describe, describe_configs);
    case manage:
      return set_of(manage, create, delete_, alter, describe, alter_configs, describe_configs);
    case produce:
    case write:
    case fetch:
    case delete_:
    case alter:
      return set_of(action, describe);
    case alter_configs:
      return set_of(alter_configs, describe_configs);
    case all:
      return ~ActionSet{0};
    default:
      return set_of(action);
  }
}

std::string action_names(ActionSet actions) {
  std::string names;
  for (std::size_t i = 0; i < std::size(kActionNames); ++i)
    if ((actions & set_of(i)) != 0) names += fmt::format("{}{}", names.empty() ? "" : ", ", kActionNames[i]);
  return names;
}

// A name or a prefix, in which `{sub}` may stand for the subject. It borrows its text.
class Pattern {
 public:
  // Without a name it matches everything.
  explicit Pattern(const Names& written) : head_(written.form == Names::Form::one ? written.text : "*") {
    constexpr std::string_view kSubject = "{sub}";
    is_prefix_ = head_.ends_with('*');
    if (is_prefix_) head_.remove_suffix(1);
    const std::size_t at = head_.find(kSubject);
    has_subject_ = at != std::string_view::npos;
    if (has_subject_) tail_ = head_.substr(at + kSubject.size());
    head_ = head_.substr(0, at);
    if (!head_.empty()) head_end_ = head_.back();
  }

  // Returns the rule that it breaks, or an empty text.
  std::string_view fault() const {
    const auto has = [this](std::string_view any) {
      return std::min(head_.find_first_of(any), tail_.find_first_of(any)) != std::string_view::npos;
    };
    if (has("*")) return "may have a * only at its end";
    if (has("{}")) return "may have braces only in one {sub}";
    if (has_subject_ && is_prefix_ && tail_.empty())
      return "needs a separator between {sub} and *, or the subject dev-1 would match dev-12";
    return {};
  }

  // A quick test that spares most grants of a long list the comparison. Names tend to differ at their end.
  bool may_cover(const Names& names) const {
    return head_.empty() || names.text.size() < head_.size() || names.text[head_.size() - 1] == head_end_;
  }

  bool covers(const Names& names, std::string_view subject) const {
    // Under `{sub}/*`, the subject `a/b` would reach names of the subject `a`.
    if (has_subject_ && (subject.empty() || (is_prefix_ && subject.find(tail_[0]) != std::string_view::npos)))
      return false;
    if (names.form == Names::Form::some) return true;
    std::string_view rest = names.text;
    const auto take = [&rest](std::string_view start) {
      if (!rest.starts_with(start)) return false;
      rest.remove_prefix(start.size());
      return true;
    };
    if (!take(head_) || (has_subject_ && !(take(subject) && take(tail_)))) return false;
    return is_prefix_ || (rest.empty() && names.form == Names::Form::one);
  }

  // Returns whether, in a name that it covers, the subject overlaps or adjoins the bytes from `begin` to
  // `end`.
  bool has_subject_at(std::size_t begin, std::size_t end, std::string_view subject) const {
    return has_subject_ && head_.size() <= end && head_.size() + subject.size() >= begin;
  }

 private:
  char head_end_ = 0;
  std::string_view head_, tail_;  // before and after `{sub}`
  bool has_subject_ = false, is_prefix_ = false;
};

RequestError malformed_grant(std::string text) {
  return {ErrorCode::bad_request, std::move(text)};
}

// The text continues the path of the grant.
std::optional<std::string> fault_of(const Grant& grant) {
  const auto written = grant.resource();
  if (!written) return ": " + written.error().error;
  const KindRow& kind = row_of(written->kind);
  for (const auto& [field, names] : {std::pair{kind.name, written->name},
                                     {grant.key ? "key" : "partition", written->part},
                                     {"group", written->group}}) {
    if (names.form != Names::Form::one) continue;
    if (names.text.empty() || names.text.size() > Grants::kPatternBytesMax || !is_utf8(names.text))
      return fmt::format(".{} must have 1 to {} bytes of UTF-8", field, Grants::kPatternBytesMax);
    if (const std::string_view rule = Pattern(names).fault(); !rule.empty())
      return fmt::format(".{} {}", field, rule);
  }
  const auto fits = [&](Action op) {
    return (kind.actions & set_of(op)) != 0 && std::ranges::count(grant.ops, op) == 1;
  };
  if (grant.ops.empty() || !std::ranges::all_of(grant.ops, fits))
    return fmt::format(".ops must list one or more of these, each once: {}", action_names(kind.actions));
  return std::nullopt;
}

bool is_label(ResourceKind kind) {
  return kind == ResourceKind::namespace_label || kind == ResourceKind::task_label;
}

std::string quoted_name(std::string_view name) {
  return fmt::format("\"{}\"", to_valid_utf8(name.substr(0, Grants::kPatternBytesMax)));
}

std::string in_words(const Resource& resource) {
  if (resource.kind == ResourceKind::cluster) return "the cluster";
  std::string text;
  const auto add = [&text](std::string_view noun, const Names& names) {
    if (names.form == Names::Form::some && !text.empty()) return;
    if (!text.empty()) text += ", ";
    if (names.form == Names::Form::one)
      text += fmt::format("{} {}", noun, quoted_name(names.text));
    else if (names.text.empty())
      text += fmt::format("{} {}", names.form == Names::Form::some ? "any" : "every", noun);
    else
      text += fmt::format("every {} that starts with {}", noun, quoted_name(names.text));
  };
  add(row_of(resource.kind).name, resource.name);
  if (resource.kind == ResourceKind::kv || resource.kind == ResourceKind::timers) add("key", resource.part);
  if (resource.kind != ResourceKind::queue) return text;
  add("partition", resource.part);
  add("group", resource.group);
  return text;
}

RequestError refusal_of(Action action, std::string_view resource) {
  return {ErrorCode::scope_denied,
          fmt::format("no grant of this credential allows {} on {}", action_names(set_of(action)), resource)};
}

}  // namespace

bool ResourceFields::operator==(const ResourceFields& other) const {
  using Name = std::optional<std::string>;
  const auto same = [&](NameField field) { return std::equal_to<Name>()(this->*field, other.*field); };
  return std::ranges::all_of(kResourceKinds, same, &KindRow::field) && same(&ResourceFields::partition) &&
         same(&ResourceFields::group) && same(&ResourceFields::key);
}

RequestResult<Resource> ResourceFields::resource() const {
  const auto is_named = [this](const KindRow& kind) { return (this->*kind.field).has_value(); };
  if (std::ranges::count_if(kResourceKinds, is_named) != 1)
    return malformed_grant(
        "name exactly one of queue, kv, timers, kafkaGroup, transactionalId, cluster, namespace and task");
  if ((partition || group) && !queue) return malformed_grant("partition and group can only narrow a queue");
  if (key && !kv && !timers) return malformed_grant("key can only narrow kv or timers");
  if (cluster && *cluster != "*") return malformed_grant("cluster must be *");
  const auto* const kind = std::ranges::find_if(kResourceKinds, is_named);
  return Resource{static_cast<ResourceKind>(kind - kResourceKinds.begin()), this->*kind->field,
                  key ? key : partition, group};
}

struct Grants::Matcher {
  Matcher(const Grant& grant, const Resource& written)
      : kind(written.kind), name(written.name), part(written.part), group(written.group) {
    for (const Action op : grant.ops) {
      listed |= set_of(op);
      included |= included_in(op);
    }
    joins_group = grant.group && (included & set_of(Action::consume)) != 0 && part.covers(Names::every(), {});
    has_all_labels = kind == ResourceKind::queue && (included & set_of(Action::manage)) != 0 &&
                     name.covers(Names::every(), {}) && part.covers(Names::every(), {}) &&
                     group.covers(Names::every(), {});
  }

  bool allows(Action action, const Resource& resource, std::string_view subject) const {
    if (resource.kind == ResourceKind::kafka_group && joins_group)
      return (action == Action::consume || action == Action::describe) &&
             group.covers(resource.name, subject);
    if (is_label(resource.kind) && !is_label(kind)) {
      if (action == Action::create) return spells_out(resource, subject);
      return action == Action::manage && has_all_labels;
    }
    return resource.kind == kind && name.may_cover(resource.name) && (included & set_of(action)) != 0 &&
           name.covers(resource.name, subject) && part.covers(resource.part, subject) &&
           group.covers(resource.group, subject);
  }

  // Returns whether it lets the subject create the queue `label.part`, and leaves it no choice of that label.
  // `a.*` spells out the namespace of `a.billing`, and `a.billing.*` also the task. A grant on every queue
  // counts too, because no label is then another's. `{sub}` spells out nothing, because the grant's author
  // does not choose the subject.
  bool spells_out(const Resource& label, std::string_view subject) const {
    using enum Action;
    const bool creates_queues = (kind == ResourceKind::queue || kind == ResourceKind::timers) &&
                                (included & set_of(produce, consume, create, write)) != 0;
    if (!creates_queues || label.part.form != Names::Form::one || !name.covers(label.part, subject))
      return false;

    const std::string_view queue = label.part.text;
    const std::size_t start = label.kind == ResourceKind::task_label ? queue.find('.') + 1 : 0;
    const std::size_t end = start + label.name.text.size();
    if (name.has_subject_at(start, end, subject)) return false;

    const Names with_longer_labels = Names::starting_with(queue.substr(0, end));
    return !name.covers(with_longer_labels, subject) || name.covers(Names::every(), {});
  }

  ResourceKind kind;
  Pattern name, part, group;
  ActionSet listed = 0, included = 0;
  // A member of a Kafka group sees and disturbs the members that read other topics. A grant on a queue
  // therefore admits to such a group only if it names the group.
  bool joins_group = false;
  bool has_all_labels = false;  // it manages every queue, so no label is another's
};

Grants::Grants(std::vector<Grant> list) : list_(std::move(list)) {
  matchers_.reserve(list_.size());
  for (const Grant& grant : list_) matchers_.emplace_back(grant, grant.resource().value());
}

Grants::~Grants() = default;

RequestResult<SharedGrants> Grants::make(std::vector<Grant> list, std::string_view name,
                                         std::size_t count_max) {
  if (list.size() > count_max)
    return malformed_grant(
        fmt::format("{} has more than {} grants; cover several names with a prefix", name, count_max));
  for (std::size_t i = 0; i < list.size(); ++i)
    if (const auto fault = fault_of(list[i]))
      return malformed_grant(fmt::format("{}[{}]{}", name, i, *fault));
  return SharedGrants(new Grants(std::move(list)));
}

// A field that is misspelled, null or repeated may be meant to narrow the grant, so none is passed over.
RequestResult<SharedGrants> Grants::parse(std::string_view json, std::string_view name,
                                          std::size_t count_max) {
  constexpr std::size_t kGrantBytesMax = 8 << 10;
  std::vector<Grant> list;
  JsonScanner scanner(json);
  scanner.enter_array();
  for (JsonValue element; list.size() <= count_max && scanner.next_element() && scanner.value(element);) {
    const std::string path = fmt::format("{}[{}]", name, list.size());
    JsonScanner object(element.text);
    if (element.text.size() > kGrantBytesMax || !object.enter_object())
      return malformed_grant(fmt::format("{} must be an object of at most {} bytes", path, kGrantBytesMax));
    std::vector<std::string_view> unused(std::begin(wire::kFieldNames<Grant>),
                                         std::end(wire::kFieldNames<Grant>));
    for (JsonValue key, value; object.next_field(key) && object.value(value);) {
      if (std::erase(unused, key.unquoted()) == 0)
        return malformed_grant(
            fmt::format("{} has the unknown or repeated field {}", path, quoted_name(key.unquoted())));
      if (value.is_null())
        return malformed_grant(fmt::format("{}.{} must not be null; leave it out", path, key.unquoted()));
    }
    if (const auto error = wire::read(element, list.emplace_back(), path))
      return malformed_grant(fmt::format("{}.{}: {}", path, error->field, error->error));
  }
  if (list.size() <= count_max && !scanner.done())
    return malformed_grant(fmt::format("{} must be an array of grants", name));
  return make(std::move(list), name, count_max);
}

const Grant* Grants::find(Action action, const Resource& resource, std::string_view subject,
                          const Grant* likely, const Grants* more) const {
  const auto first = [&](const auto& condition) -> const Grant* {
    for (const Grants* part : {this, more})
      for (std::size_t i = 0; part != nullptr && i < part->matchers_.size(); ++i)
        if (condition(part->matchers_[i])) return &part->list_[i];
    return nullptr;
  };
  const auto allows = [&](const Matcher& one) { return one.allows(action, resource, subject); };
  const bool is_own = !std::less()(likely, list_.data()) && std::less()(likely, list_.data() + list_.size());
  if (is_own && allows(*(matchers_.begin() + (likely - list_.data())))) return likely;
  const Grant* const direct = first(allows);
  if (direct != nullptr || action != Action::consume || resource.kind != ResourceKind::queue) return direct;

  // Kafka's ACLs say the same in two halves: READ on the group, and READ on the topic.
  const auto reads_group = [&](const Matcher& one) {
    return one.kind == ResourceKind::kafka_group &&
           one.allows(action, Resource::kafka_group(resource.group), subject);
  };
  const auto reads_topic = [&](const Matcher& one) {
    return (one.listed & set_of(Action::fetch)) != 0 && one.allows(Action::fetch, resource, subject);
  };
  return first(reads_group) != nullptr ? first(reads_topic) : nullptr;
}

bool Rights::allows(Action action, const Resource& resource, Matches& matches) const {
  bool allowed = true;
  for (std::size_t i = 0; i < kSources; ++i) {
    if (!lists[i]) continue;
    const Grants* more = static_cast<GrantSource>(i) == GrantSource::rules ? common_rules.get() : nullptr;
    matches[i] = lists[i]->find(action, resource, subject, matches[i], more);
    allowed = allowed && matches[i] != nullptr;
  }
  return allowed;
}

bool Rights::allows(Action action, const Resource& resource) const {
  Matches matches{};
  return allows(action, resource, matches);
}

bool Rights::operator==(const Rights& other) const {
  const auto same = [](const SharedGrants& a, const SharedGrants& b) {
    return a == b || (a && b && a->list() == b->list());
  };
  return subject == other.subject && std::ranges::equal(lists, other.lists, same) &&
         same(common_rules, other.common_rules);
}

void Decision::require(Action action, const Resource& resource) {
  if (!refusal_ && !rights_.allows(action, resource, last_))
    refusal_ = refusal_of(action, in_words(resource));
}

void Decision::require_by_id(Action action, const std::optional<Resource>& resource, std::string_view field,
                             std::string_view id) {
  if (refusal_ || rights_.allows(action, resource.value_or(Resource::queue(Names::every())), last_)) return;
  refusal_ = refusal_of(action, fmt::format("{} {}, or there is none", field, quoted_name(id)));
}

}  // namespace queen::auth
