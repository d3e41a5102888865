#include "schema/detail/proto_files.h"

#include <fmt/format.h>
#include <google/protobuf/compiler/parser.h>
#include <google/protobuf/descriptor.pb.h>
#include <google/protobuf/io/tokenizer.h>
#include <google/protobuf/io/zero_copy_stream_impl_lite.h>

#include <algorithm>
#include <map>
#include <set>

#include "base/text.h"
#include "schema/detail/formats.h"

namespace queen::schema {
namespace {

constexpr int kBracesMax = 31;
constexpr int kTokensMax = 100'000;
constexpr int kMembersMax = 10'000;  // the library reports duplicates in quadratic time
constexpr int kImportsMax = 256;
constexpr std::size_t kNameBytesMax = 512;

// The imports that serializers do not register, without `.proto`. The directory is the package. Those without
// a text are taken from libprotobuf.
const std::map<std::string_view, std::string_view> kSupplied = {
    {"google/protobuf/any", ""},
    {"google/protobuf/api", ""},
    {"google/protobuf/duration", ""},
    {"google/protobuf/empty", ""},
    {"google/protobuf/field_mask", ""},
    {"google/protobuf/source_context", ""},
    {"google/protobuf/struct", ""},
    {"google/protobuf/timestamp", ""},
    {"google/protobuf/type", ""},
    {"google/protobuf/wrappers", ""},
    {"confluent/type/decimal", "message Decimal { bytes value=1; uint32 precision=2; int32 scale=3; }"},
    {"confluent/types/decimal", "import public 'confluent/type/decimal.proto';"},
    {"confluent/type/variant", "message Variant { bytes metadata=1; bytes value=2; }"},
    {"google/type/calendar_period",
     "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED=0; DAY=1; WEEK=2; FORTNIGHT=3; MONTH=4; QUARTER=5; "
     "HALF=6; YEAR=7; }"},
    {"google/type/color",
     "import 'google/protobuf/wrappers.proto'; message Color { float red=1; float green=2; float blue=3; "
     "google.protobuf.FloatValue alpha=4; }"},
    {"google/type/date", "message Date { int32 year=1; int32 month=2; int32 day=3; }"},
    {"google/type/datetime",
     "import 'google/protobuf/duration.proto'; message DateTime { int32 year=1; int32 month=2; int32 day=3; "
     "int32 hours=4; int32 minutes=5; int32 seconds=6; int32 nanos=7; oneof time_offset { "
     "google.protobuf.Duration utc_offset=8; TimeZone time_zone=9; } } message TimeZone { string id=1; "
     "string version=2; }"},
    {"google/type/dayofweek",
     "enum DayOfWeek { DAY_OF_WEEK_UNSPECIFIED=0; MONDAY=1; TUESDAY=2; WEDNESDAY=3; THURSDAY=4; FRIDAY=5; "
     "SATURDAY=6; SUNDAY=7; }"},
    {"google/type/decimal", "message Decimal { string value=1; }"},
    {"google/type/expr",
     "message Expr { string expression=1; string title=2; string description=3; string location=4; }"},
    {"google/type/fraction", "message Fraction { int64 numerator=1; int64 denominator=2; }"},
    {"google/type/interval",
     "import 'google/protobuf/timestamp.proto'; message Interval { google.protobuf.Timestamp start_time=1; "
     "google.protobuf.Timestamp end_time=2; }"},
    {"google/type/latlng", "message LatLng { double latitude=1; double longitude=2; }"},
    {"google/type/localized_text", "message LocalizedText { string text=1; string language_code=2; }"},
    {"google/type/money", "message Money { string currency_code=1; int64 units=2; int32 nanos=3; }"},
    {"google/type/month",
     "enum Month { MONTH_UNSPECIFIED=0; JANUARY=1; FEBRUARY=2; MARCH=3; APRIL=4; MAY=5; JUNE=6; JULY=7; "
     "AUGUST=8; SEPTEMBER=9; OCTOBER=10; NOVEMBER=11; DECEMBER=12; }"},
    {"google/type/phone_number",
     "message PhoneNumber { message ShortCode { string region_code=1; string number=2; } oneof kind { string "
     "e164_number=1; ShortCode short_code=2; } string extension=3; }"},
    {"google/type/postal_address",
     "message PostalAddress { int32 revision=1; string region_code=2; string language_code=3; string "
     "postal_code=4; string sorting_code=5; string administrative_area=6; string locality=7; string "
     "sublocality=8; repeated string address_lines=9; repeated string recipients=10; string organization=11; "
     "}"},
    {"google/type/quaternion", "message Quaternion { double x=1; double y=2; double z=3; double w=4; }"},
    {"google/type/timeofday",
     "message TimeOfDay { int32 hours=1; int32 minutes=2; int32 seconds=3; int32 nanos=4; }"},
};

bool is_supplied_import(std::string_view name) {
  return name.ends_with(".proto") && kSupplied.contains(name.substr(0, name.rfind('.')));
}

// The fields of descriptor.proto that decoding needs. Without the others, the library neither interprets
// custom options, which nest without a limit, nor compares reserved ranges, which takes quadratic time.
const std::set<std::string_view> kNeeded = {"allow_alias",
                                            "dependency",
                                            "edition",
                                            "enum_type",
                                            "features",
                                            "field",
                                            "field_presence",
                                            "label",
                                            "map_entry",
                                            "message_encoding",
                                            "message_type",
                                            "name",
                                            "nested_type",
                                            "number",
                                            "oneof_decl",
                                            "oneof_index",
                                            "options",
                                            "package",
                                            "proto3_optional",
                                            "public_dependency",
                                            "syntax",
                                            "type",
                                            "type_name",
                                            "uninterpreted_option",
                                            "value"};

bool is_needed(const pb::UninterpretedOption& option) {
  const auto is = [&](std::initializer_list<std::string_view> name) {
    return std::ranges::equal(option.name(), name, [](const auto& part, std::string_view wanted) {
      return !part.is_extension() && part.name_part() == wanted;
    });
  };
  return option.has_identifier_value() &&
         (is({"allow_alias"}) || is({"map_entry"}) || is({"features", "field_presence"}) ||
          is({"features", "message_encoding"}));
}

// Returns whether a schema defines one of Protobuf's own types for options. The library would then interpret
// options with that definition in place of its own.
bool defines_options(const std::string& scope, const pb::RepeatedPtrField<pb::DescriptorProto>& types) {
  return std::ranges::any_of(types, [&](const pb::DescriptorProto& type) {
    const std::string name = scope.empty() ? type.name() : scope + "." + type.name();
    return (name.starts_with("google.protobuf.") && name.ends_with("Options")) ||
           name == "google.protobuf.FeatureSet" || defines_options(name, type.nested_type());
  });
}

// Finds constructs that would cost Protobuf's parser too much, and for which the library has no limit.
class CostlyConstructs {
 public:
  using Problem = std::optional<std::string>;

  // Call it for each token in order. `before` is the text of the previous one.
  Problem add(const pb::io::Tokenizer::Token& token, const std::string& before) {
    if (Problem problem = check_size(token.text)) return problem;
    if (Problem problem = check_name(token, before)) return problem;
    if (Problem problem = check_extension_ranges(token.text, before)) return problem;
    return check_optional_field(token.text, before);
  }

 private:
  // The parser recurses into groups.
  Problem check_size(const std::string& token) {
    ++tokens_;
    if (token == "{") optional_fields_.emplace_back();
    if (token == "}" && optional_fields_.size() > 1) optional_fields_.pop_back();
    if (optional_fields_.size() > kBracesMax + 1 || tokens_ > kTokensMax)
      return fmt::format("it exceeds {} levels or {} tokens", kBracesMax, kTokensMax);
    return std::nullopt;
  }

  // The parser copies the name of an extended message for each of its fields.
  Problem check_name(const pb::io::Tokenizer::Token& token, const std::string& before) {
    if (token.text != "." && before != ".") name_bytes_ = 0;
    if (token.type == pb::io::Tokenizer::TYPE_IDENTIFIER) name_bytes_ += token.text.size();
    if (name_bytes_ > kNameBytesMax) return fmt::format("a name exceeds {} bytes", kNameBytesMax);
    return std::nullopt;
  }

  // The parser copies the options of an `extensions` statement for each of its ranges.
  Problem check_extension_ranges(const std::string& token, const std::string& before) {
    if (before == "extensions" && is_digit(token[0])) ranges_ = 1;
    if (token == "," && ranges_ > 0) ++ranges_;
    if (token == "[" && ranges_ > 1) return "give each extension range with options its own statement";
    if (token == "[" || token == ";") ranges_ = 0;
    return std::nullopt;
  }

  // The parser takes cubic time for optional fields that have the same name.
  Problem check_optional_field(const std::string& token, const std::string& before) {
    if (token == "=" && in_optional_ && !optional_fields_.back().insert(before).second)
      return fmt::format("the field {} is defined twice", before);
    in_optional_ = token != "=" && token != ")" && (in_optional_ || before == "optional");
    return std::nullopt;
  }

  int tokens_ = 0;
  std::size_t name_bytes_ = 0;  // of the dotted name that is being read
  int ranges_ = 0;              // of the `extensions` statement that is being read
  bool in_optional_ = false;    // between `optional` and the `=` of that field
  // The names of the optional fields, for the file and then for each open brace.
  std::vector<std::set<std::string>> optional_fields_ = std::vector<std::set<std::string>>(1);
};

std::optional<std::string> costly_construct(pb::io::Tokenizer& tokens) {
  CostlyConstructs constructs;
  for (; tokens.current().type != pb::io::Tokenizer::TYPE_END; tokens.Next())
    if (auto problem = constructs.add(tokens.current(), tokens.previous().text)) return problem;
  return std::nullopt;
}

// A method that returns false or null has recorded an error.
class FileBuilder final : pb::io::ErrorCollector, pb::DescriptorPool::ErrorCollector {
 public:
  explicit FileBuilder(pb::DescriptorPool& pool) : pool_(pool) {}

  Result<ProtoFiles> build(const Document& document) {
    for (const Reference& reference : document.references)
      if (!is_supplied_import(reference.name) && reference.name != "google/protobuf/descriptor.proto" &&
          !add_text(reference.name, reference.text))
        return Error{Errc::invalid, fmt::format("{}: {}", reference.name, error_)};
    const pb::FileDescriptor* root = add_text("(schema)", document.text);
    if (root == nullptr) return Error{Errc::invalid, error_};
    return ProtoFiles{root, memory_bytes_};
  }

 private:
  bool fail(std::string error) {
    if (error_.empty()) error_ = std::move(error);
    return false;
  }
  void RecordError(int line, int /*column*/, absl::string_view message) override {
    fail(fmt::format("line {}: {}", line + 1, message));
  }
  void RecordError(absl::string_view /*file*/, absl::string_view element, const pb::Message*, ErrorLocation,
                   absl::string_view message) override {
    fail(fmt::format("{}: {}", element, message));
  }

  // Checks the tokens, and states the default syntax, whose absence the parser would log.
  bool prepare(std::string& text) {
    pb::io::ArrayInputStream stream(text.data(), static_cast<int>(text.size()));
    pb::io::Tokenizer tokens(&stream, this);
    tokens.Next();
    const bool has_syntax = tokens.current().text == "syntax" || tokens.current().text == "edition";
    if (const auto problem = costly_construct(tokens)) RecordError(tokens.current().line, 0, *problem);
    if (!has_syntax) text = "syntax = 'proto2'; " + text;
    return error_.empty();
  }

  bool parse(std::string text, pb::FileDescriptorProto& file) {
    if (const auto bytes = base64_decode(text))
      return file.ParsePartialFromString(*bytes) || fail("it is base64, but not of a FileDescriptorProto");
    if (!prepare(text)) return false;
    pb::io::ArrayInputStream stream(text.data(), static_cast<int>(text.size()));
    pb::io::Tokenizer tokens(&stream, this);
    pb::compiler::Parser parser;
    parser.RecordErrorsTo(this);
    return parser.Parse(&tokens, &file);
  }

  // Keeps kNeeded. Also limits names, because each element stores the names of those around it.
  bool reduce(pb::Message& part, std::size_t scope_bytes) {
    constexpr std::size_t kElementBytes = 256;
    const pb::Reflection& access = *part.GetReflection();
    std::vector<const pb::FieldDescriptor*> fields;
    access.ListFields(part, &fields);  // by number, so names come first
    for (const pb::FieldDescriptor* field : fields) {
      if (field->is_extension() || !kNeeded.contains(field->name())) {
        access.ClearField(&part, field);
      } else if (field->type() == pb::FieldDescriptor::TYPE_STRING && !field->is_repeated()) {
        const std::size_t bytes = access.GetString(part, field).size();
        if (field->name() == "name" || field->name() == "package") scope_bytes += bytes;
        if (std::max(bytes, scope_bytes) > kNameBytesMax)
          return fail(fmt::format("a name exceeds {} bytes", kNameBytesMax));
      } else if (field->message_type() == pb::UninterpretedOption::descriptor()) {
        for (int i = access.FieldSize(part, field) - 1; i >= 0; --i) {
          if (is_needed(
                  static_cast<const pb::UninterpretedOption&>(access.GetRepeatedMessage(part, field, i))))
            continue;
          access.SwapElements(&part, field, i, access.FieldSize(part, field) - 1);
          access.RemoveLast(&part, field);
        }
      } else if (field->message_type() != nullptr && field->is_repeated()) {
        if (access.FieldSize(part, field) > kMembersMax)
          return fail(fmt::format("a definition exceeds {} members", kMembersMax));
        for (int i = 0; i < access.FieldSize(part, field); ++i)
          if (!reduce(*access.MutableRepeatedMessage(&part, field, i), scope_bytes)) return false;
      } else if (field->message_type() != nullptr &&
                 !reduce(*access.MutableMessage(&part, field), scope_bytes)) {
        return false;
      }
    }
    memory_bytes_ += kElementBytes + scope_bytes;
    return true;
  }

  const pb::FileDescriptor* add_text(const std::string& name, const std::string& text) {
    pb::FileDescriptorProto file;
    return parse(text, file) ? add_file(name, file) : nullptr;
  }

  const pb::FileDescriptor* add_file(const std::string& name, pb::FileDescriptorProto& file) {
    file.clear_name();
    file.DiscardUnknownFields();
    if (!reduce(file, 0)) return nullptr;
    if (defines_options(file.package(), file.message_type())) {
      fail(
          "it defines google.protobuf.*Options or FeatureSet; import google/protobuf/descriptor.proto "
          "instead");
      return nullptr;
    }
    file.set_name(name);
    for (const std::string& imported : file.dependency())
      if (pool_.FindFileByName(imported) == nullptr && !supply(imported)) return nullptr;
    return pool_.BuildFileCollectingErrors(file, this);
  }

  // An unknown file is empty, which is enough if it defines only options, as confluent/meta.proto does.
  bool supply(const std::string& name) {
    if (++imports_ > kImportsMax) return fail(fmt::format("it exceeds {} imports", kImportsMax));
    pb::FileDescriptorProto file;
    if (!is_supplied_import(name)) return add_file(name, file) != nullptr;
    const std::string_view text = kSupplied.at(name.substr(0, name.rfind('.')));
    if (text.empty()) {
      pb::DescriptorPool::generated_pool()->FindFileByName(name)->CopyTo(&file);
      return add_file(name, file) != nullptr;
    }
    std::string package = name.substr(0, name.rfind('/'));
    std::ranges::replace(package, '/', '.');
    return add_text(name, fmt::format("syntax = 'proto3'; package {}; {}", package, text)) != nullptr;
  }

  pb::DescriptorPool& pool_;
  std::string error_;  // the first
  int imports_ = 0;
  std::size_t memory_bytes_ = 4096;
};

// Removes the differences between equivalent definitions: the order of fields, in which registries differ,
// and the empty options that remain of those that decoding ignores. The order of messages is kept, because a
// value refers to its message by position.
void normalize_definitions(pb::Message& part) {
  if (part.GetDescriptor() == pb::DescriptorProto::descriptor()) {
    auto& members = *static_cast<pb::DescriptorProto&>(part).mutable_field();
    std::sort(members.pointer_begin(), members.pointer_end(),
              [](const auto* one, const auto* other) { return one->number() < other->number(); });
  }

  const pb::Reflection& access = *part.GetReflection();
  std::vector<const pb::FieldDescriptor*> fields;
  access.ListFields(part, &fields);
  for (const pb::FieldDescriptor* field : fields) {
    if (field->message_type() == nullptr) continue;
    if (field->is_repeated()) {
      for (int i = 0; i < access.FieldSize(part, field); ++i)
        normalize_definitions(*access.MutableRepeatedMessage(&part, field, i));
    } else if (access.GetMessage(part, field).ByteSizeLong() == 0) {
      access.ClearField(&part, field);
    }
  }
}

// Adds the definitions in `file` and its imports to `files`, by the name of their file.
void collect_definitions(const pb::FileDescriptor& file, std::map<std::string, std::string>& files) {
  const auto [entry, is_new] = files.try_emplace(std::string(file.name()));
  if (!is_new) return;

  pb::FileDescriptorProto definitions;
  file.CopyTo(&definitions);
  definitions.clear_dependency();
  definitions.clear_public_dependency();
  normalize_definitions(definitions);
  if (file.message_type_count() + file.enum_type_count() > 0) entry->second = definitions.SerializeAsString();

  for (int i = 0; i < file.dependency_count(); ++i) collect_definitions(*file.dependency(i), files);
}

}  // namespace

Result<std::string> canonical_protobuf(const Document& document) {
  pb::DescriptorPool pool;
  const auto built = build_proto_files(document, pool);
  if (!built) return built.error();

  std::map<std::string, std::string> files;
  collect_definitions(*built->root, files);
  std::string canonical;
  for (const auto& [name, definitions] : files) canonical += definitions;
  return canonical;
}

Result<ProtoFiles> build_proto_files(const Document& document, pb::DescriptorPool& pool) {
  return FileBuilder(pool).build(document);
}

}  // namespace queen::schema
