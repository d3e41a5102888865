// Constant tables that describe the JSON form of a type. They are built from Boost.Describe at compile time
// and walked by ordinary functions (json.h), which compiles much faster than a template for each operation.
//
//   C++                                        JSON
//   bool, integers, double, strings, Uuid      the same; see scalars.h, also for how to add a type
//   a described enum                           the name of the enumerator
//   a described struct                         an object; inherited members come first
//   std::optional<T>, Omitted<T>               T, or else null and no field, respectively
//   a range of pairs whose first is a string   an object with arbitrary keys
//   any other range                            an array
//   std::variant                               one of its alternatives
//
// The member `lease_id` becomes `leaseId`. A trailing underscore, as in `namespace_`, is dropped. A struct
// may have these static constexpr members:
//
//   std::array kFields{field(...), ...}   rules for some of its own members (rule.h)
//   bool kSnakeCase = true                the names of its members are used unchanged
//   bool kAllRequired = true              every member that is not optional is required()
//   ErrorCode kCode                       the code of read errors in it and below it, instead of bad_body
//   std::string_view kNoun                what errors call it as an element, such as "an entry"
#pragma once

#include <algorithm>
#include <array>
#include <boost/describe/class.hpp>
#include <boost/describe/enum.hpp>
#include <boost/describe/enumerators.hpp>
#include <boost/describe/members.hpp>
#include <span>
#include <typeinfo>
#include <variant>

#include "wire/rule.h"
#include "wire/scalars.h"

namespace queen::wire {

// A field that is left out when it is empty. Omitted<std::optional<T>> tells an absent field from a null.
template <class T>
struct Omitted : std::optional<T> {
  using std::optional<T>::optional;
  Omitted(std::optional<T> other) : std::optional<T>(std::move(other)) {}  // NOLINT: implicit by design
};

// Has the schema of T, but accepts any value and keeps it as text, for a later read(). Borrows the input.
template <class T>
struct Deferred : JsonValue {};

// Specialize it to give rules to a struct that cannot have kFields, because it belongs to another module.
template <class T>
inline constexpr auto kFieldsOf = [] {
  if constexpr (requires { T::kFields; })
    return T::kFields;
  else
    return std::array<Rule, 0>{};
}();

// A type has a table for each use, so that it needs to support only the one that it is put to.
enum class Use : bool { read, write };

enum class Kind : std::uint8_t {
  scalar,
  enumeration,
  object,
  array,
  map,
  nullable,
  omitted,
  variant,
  deferred
};

struct Shape;
struct Field {
  std::string_view name;
  const Rule* rule;
  const Shape* shape;
  void* (*in)(void* object);
};

struct Shape {
  Kind kind = Kind::scalar;
  JsonKind json = JsonKind::null;  // null if it accepts more than one kind
  std::string_view schema{};       // of a scalar: keywords, without the braces
  std::string_view expected{};     // completes "x must be"
  std::span<const std::string_view> enumerators{};
  std::span<const Field> fields{};
  std::span<const Shape* const> children{};  // the alternatives, or the one element type
  const std::type_info* type = nullptr;      // of an object, as are the next two
  std::string_view noun{};
  std::optional<ErrorCode> code{};

  // For Use::read. `add` creates an element, a value or alternative `index` and returns it, or sets an enum.
  Fault (*read)(const JsonValue& json, const Rule& rule, void* out) = nullptr;
  void* (*add)(void* out, std::size_t index, std::string_view key) = nullptr;
  void (*clear)(void* out) = nullptr;
  const void* (*defaults)() = nullptr;  // a value-initialized object
  // For Use::write, and for the default values of scalars. `content` returns null for an empty optional.
  void (*write)(JsonWriter& out, const void* value) = nullptr;
  const void* (*content)(const void* value) = nullptr;
};

void write(JsonWriter& out, const Shape& shape, const void* value);

namespace shapes {
template <class T, Use use>
constexpr Shape make();
}

template <class T, Use use>
inline constexpr Shape kShape = shapes::make<std::remove_cv_t<T>, use>();

namespace shapes {

namespace describe = boost::describe;

template <Use use, class... T>
inline constexpr const Shape* kChildren[] = {&kShape<T, use>...};

constexpr std::string_view unescaped(std::string_view name) {
  return name.ends_with('_') ? name.substr(0, name.size() - 1) : name;
}

using NameBuffer = std::array<char, 48>;
constexpr NameBuffer camel_case(const char* name) {
  NameBuffer out{};
  char* to = out.data();
  for (bool upper = false; *name != '\0'; upper = *name++ == '_')
    if (*name != '_') *to++ = upper && *name >= 'a' ? static_cast<char>(*name - 'a' + 'A') : *name;
  return out;
}
template <class Member>
inline constexpr NameBuffer kCamelCase = camel_case(Member::name);

constexpr const Rule* find_rule(std::span<const Rule> rules, std::string_view member) {
  for (const Rule& rule : rules)
    if (rule.member == member) return &rule;
  return &kNoRule;
}

template <class Owner, class Member>
inline constexpr Rule kRequiredRule = find_rule(kFieldsOf<Owner>, Member::name)->required();

template <class T, Use use, class Member, class Value, class Owner>
constexpr Field make_field(Value Owner::*) {
  const Rule* rule = find_rule(kFieldsOf<Owner>, Member::name);
  if constexpr (requires { T::kAllRequired; } && !requires(Value value) { value.has_value(); })
    rule = &kRequiredRule<Owner, Member>;
  const std::string_view name =
      requires { T::kSnakeCase; } ? unescaped(Member::name) : kCamelCase<Member>.data();
  return {rule->name.empty() ? name : rule->name, rule, &kShape<Value, use>,
          [](void* object) -> void* { return &(static_cast<T*>(object)->*Member::pointer); }};
}

template <class T, Use use,
          class = describe::describe_members<T, describe::mod_public | describe::mod_inherited>>
struct Members;
template <class T, Use use, template <class...> class List, class... Member>
struct Members<T, use, List<Member...>> {
  static constexpr std::array<Field, sizeof...(Member)> kFields{
      make_field<T, use, Member>(Member::pointer)...};
  static constexpr bool rules_apply() {
    for (const Rule& rule : kFieldsOf<T>)
      if (((rule.member != Member::name) && ...) || (rule.is_flattened && use == Use::read)) return false;
    return true;
  }
};

template <class T, class = describe::describe_enumerators<T>>
struct Enumerators;
template <class T, template <class...> class List, class... Enumerator>
struct Enumerators<T, List<Enumerator...>> {
  static constexpr std::string_view kNames[] = {unescaped(Enumerator::name)...};
  static constexpr T kValues[] = {Enumerator::value...};
};

template <class T, Use use>
constexpr Shape scalar() {
  Shape shape{.schema = Scalar<T>::kSchema};
  if constexpr (use == Use::read) {
    shape.json = Scalar<T>::kKind;
    shape.expected = Scalar<T>::expected();
    shape.read = [](const JsonValue& json, const Rule& rule, void* out) {
      return Scalar<T>::read(json, rule, *static_cast<T*>(out));
    };
  }
  if constexpr (use == Use::write || std::is_arithmetic_v<T> || std::is_same_v<T, std::string>)
    shape.write = [](JsonWriter& out, const void* value) {
      Scalar<T>::write(out, *static_cast<const T*>(value));
    };
  return shape;
}

template <class T>
constexpr Shape enumeration() {
  using All = Enumerators<T>;
  Shape shape{.kind = Kind::enumeration, .json = JsonKind::string, .enumerators = All::kNames};
  shape.add = [](void* out, std::size_t index, std::string_view) -> void* {
    return &(*static_cast<T*>(out) = All::kValues[index]);
  };
  shape.write = [](JsonWriter& out, const void* value) {
    for (std::size_t i = 0; i < std::size(All::kValues); ++i)
      if (All::kValues[i] == *static_cast<const T*>(value)) return void(out.text(All::kNames[i]));
    out.null();
  };
  return shape;
}

template <class T, Use use>
constexpr Shape object() {
  static_assert(Members<T, use>::rules_apply(), "kFields names an undescribed member, or flattens an input");
  Shape shape{.kind = Kind::object, .json = JsonKind::object, .expected = "an object"};
  shape.fields = Members<T, use>::kFields;
  shape.type = &typeid(T);
  if constexpr (requires { T::kNoun; }) shape.noun = T::kNoun;
  if constexpr (requires { T::kCode; }) shape.code = std::optional(T::kCode);
  if constexpr (use == Use::read)
    shape.defaults = []() -> const void* {
      static const T kDefaults{};
      return &kDefaults;
    };
  return shape;
}

template <class T, Use use>
constexpr Shape optional() {
  using Value = typename T::value_type;
  Shape shape{.kind = std::is_same_v<T, Omitted<Value>> ? Kind::omitted : Kind::nullable};
  shape.children = kChildren<use, Value>;
  if constexpr (use == Use::read)
    shape.add = [](void* out, std::size_t, std::string_view) -> void* {
      return &static_cast<T*>(out)->emplace(Value{});
    };
  else
    shape.content = [](const void* value) -> const void* {
      const T& held = *static_cast<const T*>(value);
      return held.has_value() ? &*held : nullptr;
    };
  return shape;
}

template <class T, Use use>
constexpr Shape array() {
  using Element = typename T::value_type;
  Shape shape{.kind = Kind::array, .json = JsonKind::array, .expected = "an array"};
  shape.children = kChildren<use, Element>;
  if constexpr (use == Use::read) {
    shape.add = [](void* out, std::size_t, std::string_view) -> void* {
      return &static_cast<T*>(out)->emplace_back();
    };
    shape.clear = [](void* out) { static_cast<T*>(out)->clear(); };
  } else {
    shape.write = [](JsonWriter& out, const void* value) {
      out.open('[');
      for (const Element& element : *static_cast<const T*>(value)) write(out, kShape<Element, use>, &element);
      out.close(']');
    };
  }
  return shape;
}

template <class T, Use use>
constexpr Shape map() {
  using Value = typename T::value_type::second_type;
  Shape shape{.kind = Kind::map, .json = JsonKind::object, .expected = "an object"};
  shape.children = kChildren<use, Value>;
  if constexpr (use == Use::read) {
    shape.add = [](void* out, std::size_t, std::string_view key) -> void* {
      T& entries = *static_cast<T*>(out);
      return &entries.insert(entries.end(), {std::string(key), Value{}})->second;
    };
    shape.clear = [](void* out) { static_cast<T*>(out)->clear(); };
  } else {
    shape.write = [](JsonWriter& out, const void* value) {
      out.open('{');
      for (const auto& entry : *static_cast<const T*>(value))
        write(out.key(entry.first), kShape<Value, use>, &entry.second);
      out.close('}');
    };
  }
  return shape;
}

template <Use use, class... Alternative>
constexpr Shape wrapper(std::variant<Alternative...>*) {
  using T = std::variant<Alternative...>;
  Shape shape{.kind = Kind::variant, .children = kChildren<use, Alternative...>};
  if constexpr (use == Use::read)
    shape.add = [](void* out, std::size_t index, std::string_view) {
      void* added = nullptr;
      ((added = index-- == 0 ? &static_cast<T*>(out)->template emplace<Alternative>() : added), ...);
      return added;
    };
  else
    shape.write = [](JsonWriter& out, const void* value) {
      std::visit([&out]<class Held>(const Held& held) { write(out, kShape<Held, use>, &held); },
                 *static_cast<const T*>(value));
    };
  return shape;
}

template <Use use, class T>
constexpr Shape wrapper(Deferred<T>*) {
  Shape shape = scalar<JsonValue, use>();
  shape.kind = Kind::deferred;
  shape.children = kChildren<use, T>;
  return shape;
}

template <class T, Use use>
constexpr Shape make() {
  if constexpr (requires { Scalar<T>::kSchema; })
    return scalar<T, use>();
  else if constexpr (std::is_enum_v<T>)
    return enumeration<T>();
  else if constexpr (requires(T* value) { wrapper<use>(value); })
    return wrapper<use>(static_cast<T*>(nullptr));
  else if constexpr (requires(T value) { value.has_value(); })
    return optional<T, use>();
  else if constexpr (requires { typename T::value_type::second_type; })
    return map<T, use>();
  else if constexpr (requires { typename T::value_type; })
    return array<T, use>();
  else
    return object<T, use>();
}

}  // namespace shapes

// The JSON names of the fields of a struct, for a parser that is written by hand.
template <class T>
inline constexpr auto kFieldNames = [] {
  constexpr auto& kAll = shapes::Members<T, Use::read>::kFields;
  std::array<std::string_view, kAll.size()> names;
  std::ranges::transform(kAll, names.begin(), &Field::name);
  return names;
}();

}  // namespace queen::wire
