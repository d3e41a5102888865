// https://protobuf.dev/programming-guides/encoding/
//
// Fields may come in any order and more than once. The reader therefore lists the fields of a message first,
// without entering them, and then writes them in the order of the schema.
#include <algorithm>
#include <bit>
#include <boost/container/small_vector.hpp>
#include <map>

#include "base/hash.h"
#include "schema/detail/formats.h"
#include "schema/detail/input.h"
#include "schema/detail/proto_files.h"

namespace queen::schema {
namespace {

using ProtoField = pb::FieldDescriptor;

enum class Wire : std::uint8_t { varint, fixed64, sized, group, group_end, fixed32 };

Wire wire_of(const ProtoField& field) {
  switch (field.type()) {
    case ProtoField::TYPE_DOUBLE:
    case ProtoField::TYPE_FIXED64:
    case ProtoField::TYPE_SFIXED64:
      return Wire::fixed64;
    case ProtoField::TYPE_FLOAT:
    case ProtoField::TYPE_FIXED32:
    case ProtoField::TYPE_SFIXED32:
      return Wire::fixed32;
    case ProtoField::TYPE_STRING:
    case ProtoField::TYPE_BYTES:
    case ProtoField::TYPE_MESSAGE:
      return Wire::sized;
    case ProtoField::TYPE_GROUP:
      return Wire::group;
    default:
      return Wire::varint;
  }
}

// The value of an integer field; that of an unsigned one modulo 2^64.
std::int64_t signed_of(const ProtoField& field, std::uint64_t bits) {
  const auto low = static_cast<std::uint32_t>(bits);
  switch (field.type()) {
    case ProtoField::TYPE_SINT32:
      return unzigzag(low);
    case ProtoField::TYPE_SINT64:
      return unzigzag(bits);
    case ProtoField::TYPE_UINT32:
    case ProtoField::TYPE_FIXED32:
      return low;
    case ProtoField::TYPE_INT32:
    case ProtoField::TYPE_SFIXED32:
      return static_cast<std::int32_t>(low);
    default:
      return static_cast<std::int64_t>(bits);
  }
}

std::string key_text(const ProtoField& field, std::uint64_t bits) {
  if (field.cpp_type() == ProtoField::CPPTYPE_BOOL) return bits != 0 ? "true" : "false";
  return field.cpp_type() == ProtoField::CPPTYPE_UINT64 ? std::to_string(bits)
                                                        : std::to_string(signed_of(field, bits));
}

// How a message is written as JSON. With `unwrapped`, it is written as the value of its one field that is
// set.
enum class MessageForm : std::uint8_t { object, unwrapped, timestamp, duration, decimal };

// What is worked out once for each type of message.
struct Layout {
  MessageForm form = MessageForm::object;
  std::vector<int> always;  // the indexes of the fields that are written even if they are absent
};
using Layouts = std::map<const pb::Descriptor*, Layout>;

MessageForm form_of(const pb::Descriptor& type) {
  const std::string_view file = type.file()->name();  // a document cannot replace these files
  if (file == "google/protobuf/timestamp.proto") return MessageForm::timestamp;
  if (file == "google/protobuf/duration.proto") return MessageForm::duration;
  if (file == "confluent/type/decimal.proto") return MessageForm::decimal;
  return file == "google/protobuf/wrappers.proto" || file == "google/protobuf/struct.proto"
             ? MessageForm::unwrapped
             : MessageForm::object;
}

class ProtoReader {
 public:
  ProtoReader(const Layouts& layouts, Output& out) : layouts_(layouts), out_(out) {}

  bool read(const pb::Descriptor& type, std::string_view bytes) {
    items_.push_back({bytes.data(), bytes.size()});
    return message(type, {0, 1}, 1);
  }

 private:
  // One occurrence of a field.
  struct Item {
    const char* at = nullptr;  // in the input; null if it stands for an absent field
    std::uint64_t bits = 0;    // a number, or the size of the bytes
    int field = 0;             // its index
    Wire wire = Wire::varint;
    std::string_view bytes() const { return {at, bits}; }
  };
  struct Range {  // of items_
    std::size_t begin, end;
  };

  // Reads what follows a tag.
  bool read_item(std::string_view& in, std::uint64_t tag, Item& item, int depth) {
    item.at = in.data();
    item.wire = static_cast<Wire>(tag & 7);
    if (item.wire == Wire::varint) return read_varint(in, item.bits);
    if (item.wire == Wire::fixed64) return read_fixed(in, 8, item.bits);
    if (item.wire == Wire::fixed32) return read_fixed(in, 4, item.bits);
    if (item.wire == Wire::sized) {
      std::string_view bytes;
      if (!read_varint(in, item.bits) || !read_bytes(in, item.bits, bytes)) return false;
      item.at = bytes.data();
      return true;
    }
    if (item.wire != Wire::group || !out_.limit(depth < kDepthMax)) return false;
    Item inner;
    for (std::uint64_t next = 0; read_tag(in, next) && out_.revisit(2);) {
      if (next == tag + 1) return true;
      if (!read_item(in, next, inner, depth + 1)) break;
      item.bits = static_cast<std::uint64_t>(in.data() - item.at);
    }
    return false;
  }

  static bool read_tag(std::string_view& in, std::uint64_t& tag) {
    return read_varint(in, tag) && tag >= 8 && tag <= UINT32_MAX;
  }

  // Appends the known fields of a message to items_. Several `parts` are one message, merged.
  bool list(const pb::Descriptor& type, Range parts, int depth) {
    for (std::size_t i = parts.begin; i < parts.end; ++i) {
      for (std::string_view in = items_[i].bytes(); !in.empty();) {
        std::uint64_t tag = 0;
        Item item;
        if (!read_tag(in, tag) || !read_item(in, tag, item, depth)) return false;
        const ProtoField* field = type.FindFieldByNumber(static_cast<int>(tag >> 3));
        if (field == nullptr) continue;
        if (item.wire != wire_of(*field) && !(item.wire == Wire::sized && field->is_packable())) continue;
        if (!out_.limit(items_.size() <= kItemsMax)) return false;
        item.field = field->index();
        items_.push_back(item);
      }
    }
    return true;
  }

  // Sorts the items from `begin` by field, and drops those of a oneof that another member has replaced.
  void arrange(const pb::Descriptor& type, std::size_t begin) {
    const auto first = items_.begin() + static_cast<std::ptrdiff_t>(begin);
    if (type.real_oneof_decl_count() > 0) {
      constexpr int kReplaced = -1;
      std::map<const pb::OneofDescriptor*, int> last;
      for (auto item = items_.end(); item != first;) {
        const auto* oneof = type.field((--item)->field)->real_containing_oneof();
        if (oneof == nullptr) continue;
        int& winner = last.try_emplace(oneof, item->field).first->second;
        if (winner != item->field) winner = item->field = kReplaced;
      }
      items_.erase(
          std::remove_if(first, items_.end(), [](const Item& item) { return item.field == kReplaced; }),
          items_.end());
    }
    std::sort(first, items_.end(),
              [](const Item& a, const Item& b) { return std::tie(a.field, a.at) < std::tie(b.field, b.at); });
  }

  // The items of field `index` that start at `begin`.
  Range run_of(int index, std::size_t begin) const {
    Range run{begin, begin};
    while (run.end < items_.size() && items_[run.end].field == index) ++run.end;
    return run;
  }
  Item last_of(Range run) const { return run.begin == run.end ? Item() : items_[run.end - 1]; }

  bool message(const pb::Descriptor& type, Range parts, int depth) {
    const std::size_t begin = items_.size();
    if (!out_.limit(depth <= kDepthMax) || !list(type, parts, depth)) return false;
    arrange(type, begin);
    const Layout& layout = layouts_.at(&type);
    const bool ok = layout.form == MessageForm::object ? object(type, layout, begin, depth)
                                                       : well_known(type, layout.form, begin, depth);
    items_.resize(begin);
    return ok;
  }

  // Visits only the fields that it writes, because a message may have thousands that are absent.
  bool object(const pb::Descriptor& type, const Layout& layout, std::size_t at, int depth) {
    out_.open('{');
    for (auto always = layout.always.begin(); always != layout.always.end() || at < items_.size();) {
      const bool due = always != layout.always.end() && (at == items_.size() || *always <= items_[at].field);
      const int index = due ? *always++ : items_[at].field;
      const Range run = run_of(index, at);
      out_.name(type.field(index)->name());
      if (!values(*type.field(index), run, depth)) return false;
      at = run.end;
    }
    out_.close('}');
    return true;
  }

  bool well_known(const pb::Descriptor& type, MessageForm form, std::size_t begin, int depth) {
    if (form == MessageForm::unwrapped)
      return values(*type.field(begin < items_.size() ? items_[begin].field : 0), {begin, items_.size()},
                    depth);
    const Range first = run_of(0, begin), second = run_of(1, first.end);
    if (form == MessageForm::decimal)
      return out_.scaled(last_of(first).bytes(),
                         static_cast<std::int32_t>(last_of(run_of(2, second.end)).bits));
    const auto seconds = static_cast<std::int64_t>(last_of(first).bits);
    const std::int64_t nanos = static_cast<std::int32_t>(last_of(second).bits);
    if (std::abs(nanos) > 999'999'999) return false;
    const int places = nanos == 0 ? 0 : nanos % 1'000'000 == 0 ? 3 : nanos % 1000 == 0 ? 6 : 9;
    if (form == MessageForm::timestamp) {
      if (seconds < lake::kSecondsMin || seconds > lake::kSecondsMax || nanos < 0) return false;
      out_.moment({.form = lake::TimeForm::instant, .seconds = seconds, .nanos = nanos, .digits = places});
      return true;
    }
    if ((seconds < 0 && nanos > 0) || (seconds > 0 && nanos < 0)) return false;
    return out_.utf8(fmt::format("{}{}{:.{}}s", seconds == 0 && nanos < 0 ? "-" : "", seconds,
                                 fmt::format(".{:09}", std::abs(nanos)), places == 0 ? 0 : places + 1));
  }

  bool values(const ProtoField& field, Range run, int depth) {
    if (!field.is_repeated()) return single(field, run, depth);
    if (field.is_map()) return map(*field.message_type(), run, depth + 1);
    out_.open('[');
    for (std::size_t i = run.begin; i < run.end; ++i) {
      const bool ok = items_[i].wire == wire_of(field) ? single(field, {i, i + 1}, depth + 1)
                                                       : packed(field, items_[i].bytes());
      if (!ok) return false;
    }
    out_.close(']');
    return true;
  }

  bool packed(const ProtoField& field, std::string_view in) {
    const auto tag = static_cast<std::uint64_t>(wire_of(field));
    for (Item item; !in.empty();)
      if (!out_.has_room() || !read_item(in, tag, item, 0) || !scalar(field, item)) return false;
    return true;
  }

  bool map(const pb::Descriptor& entry, Range run, int depth) {
    const std::size_t begin = items_.size();
    std::vector<Output::Entry> entries;
    out_.open('{');
    for (std::size_t i = run.begin; i < run.end; ++i) {
      if (!list(entry, {i, i + 1}, depth)) return false;
      arrange(entry, begin);
      const Range keys = run_of(0, begin);
      const Item key = last_of(keys);
      const bool is_text = wire_of(*entry.field(0)) == Wire::sized;
      const auto write_value = [&] { return single(*entry.field(1), run_of(1, keys.end), depth); };
      if (!out_.entry(entries, is_text ? key.bytes() : key_text(*entry.field(0), key.bits), write_value))
        return false;
      items_.resize(begin);
    }
    return out_.close_map(entries);
  }

  bool single(const ProtoField& field, Range run, int depth) {
    if (!out_.has_room()) return false;
    return field.cpp_type() == ProtoField::CPPTYPE_MESSAGE ? message(*field.message_type(), run, depth + 1)
                                                           : scalar(field, last_of(run));
  }

  bool scalar(const ProtoField& field, const Item& item) {
    switch (field.cpp_type()) {
      case ProtoField::CPPTYPE_STRING:
        return field.type() == ProtoField::TYPE_BYTES ? out_.binary(item.bytes()) : out_.utf8(item.bytes());
      case ProtoField::CPPTYPE_BOOL:
        out_.boolean(item.bits != 0);
        break;
      case ProtoField::CPPTYPE_FLOAT:
        out_.real(std::bit_cast<float>(static_cast<std::uint32_t>(item.bits)));
        break;
      case ProtoField::CPPTYPE_DOUBLE:
        out_.real(std::bit_cast<double>(item.bits));
        break;
      case ProtoField::CPPTYPE_UINT64:
        out_.digits(item.bits);
        break;
      case ProtoField::CPPTYPE_INT64:
        out_.text(fmt::format_int(signed_of(field, item.bits)).c_str());
        break;
      case ProtoField::CPPTYPE_ENUM:
        symbol(*field.enum_type(), static_cast<std::int32_t>(item.bits));
        break;
      default:
        out_.number(signed_of(field, item.bits));
    }
    return true;
  }

  void symbol(const pb::EnumDescriptor& type, int number) {
    if (type.full_name() == "google.protobuf.NullValue")
      out_.null();
    else if (const auto* known = type.FindValueByNumber(number))
      out_.text(known->name());
    else
      out_.number(number);
  }

  const Layouts& layouts_;
  Output& out_;
  boost::container::small_vector<Item, 64>
      items_;  // of the current message, after those of the ones around it
};

class ProtoDescriber {
 public:
  explicit ProtoDescriber(Description& limits) : limits_(limits) {}

  lake::Column message(const pb::Descriptor& type) {
    switch (form_of(type)) {
      case MessageForm::timestamp:
        return lake::schema_leaf(lake::ColumnType::timestamp);
      case MessageForm::duration:
        return lake::schema_leaf(lake::ColumnType::string);
      case MessageForm::decimal:
        return lake::schema_decimal(lake::kDecimalDigitsMax, lake::kVariableScale);
      case MessageForm::unwrapped: {
        const bool is_wrapper = type.field_count() == 1 && !type.field(0)->is_repeated();
        return is_wrapper ? single(*type.field(0)) : lake::schema_leaf(lake::ColumnType::json);
      }
      default:
        return limits_.nested(&type, [&] { return object(type); });
    }
  }

 private:
  // A field keeps its number when it is renamed.
  lake::Column object(const pb::Descriptor& type) {
    const std::uint64_t message = xxh3_64(std::string_view(type.full_name()));
    std::vector<lake::Column> fields;
    for (int i = 0; i < type.field_count() && limits_.take_part(); ++i) {
      const ProtoField& field = *type.field(i);
      fields.push_back(lake::schema_field(field.name(), values(field)));
      fields.back().inferred->tag = fmt::format("{:x}:{}", message, field.number());
    }
    return lake::schema_struct(std::move(fields));
  }

  lake::Column values(const ProtoField& field) {
    if (!field.is_repeated()) return single(field);
    return limits_.nested(&field, [&] {
      return field.is_map() ? lake::schema_map(single(*field.message_type()->field(1)))
                            : lake::schema_list(single(field));
    });
  }

  lake::Column single(const ProtoField& field) {
    using enum lake::ColumnType;
    constexpr int kUint64Digits = 20;
    switch (field.cpp_type()) {
      case ProtoField::CPPTYPE_MESSAGE:
        return message(*field.message_type());
      case ProtoField::CPPTYPE_BOOL:
        return lake::schema_leaf(boolean);
      case ProtoField::CPPTYPE_FLOAT:
        return lake::schema_leaf(float32);
      case ProtoField::CPPTYPE_DOUBLE:
        return lake::schema_leaf(float64);
      case ProtoField::CPPTYPE_STRING:
      case ProtoField::CPPTYPE_ENUM:
        return lake::schema_leaf(field.type() == ProtoField::TYPE_BYTES ? binary : string);
      case ProtoField::CPPTYPE_UINT64:
        return lake::schema_decimal(kUint64Digits, 0);
      default:
        return lake::schema_leaf(field.cpp_type() == ProtoField::CPPTYPE_INT32 ? int32 : int64);
    }
  }

  Description& limits_;
};

class ProtobufDecoder final : public Decoder {
 public:
  Status build(const Document& document) {
    const auto files = build_proto_files(document, pool_);
    if (!files) return files.error();
    files_ = *files;
    std::vector<const pb::Descriptor*> pending;
    pending.reserve(static_cast<std::size_t>(files_.root->message_type_count()));
    for (int i = 0; i < files_.root->message_type_count(); ++i)
      pending.push_back(files_.root->message_type(i));
    while (!pending.empty()) {
      const pb::Descriptor& type = *pending.back();
      pending.pop_back();
      if (layouts_.contains(&type)) continue;
      Layout& layout = layouts_[&type];
      layout.form = form_of(type);
      for (int i = 0; i < type.nested_type_count(); ++i) pending.push_back(type.nested_type(i));
      for (int i = 0; i < type.field_count(); ++i) {
        count_field(type.field(i)->name());
        if (!type.field(i)->has_presence()) layout.always.push_back(i);
        if (const auto* inner = type.field(i)->message_type()) pending.push_back(inner);
      }
    }
    return {};
  }
  std::size_t memory_bytes() const override { return files_.memory_bytes; }

  std::string_view type_prefix(std::string_view value) const override {
    std::string_view body = value.substr(kPrefixBytes);
    select(body);
    return value.substr(0, value.size() - body.size());
  }

 private:
  // Consumes the message indexes: a count and a path through the nested messages. No path means the first.
  const pb::Descriptor* select(std::string_view& body) const {
    std::int64_t count = 0, index = 0;
    if (!read_zigzag(body, count) || count < 0 || (count > 0 && !read_zigzag(body, index))) return nullptr;
    if (index < 0 || index >= files_.root->message_type_count()) return nullptr;
    const pb::Descriptor* type = files_.root->message_type(static_cast<int>(index));
    for (; count > 1; --count) {
      if (!read_zigzag(body, index) || index < 0 || index >= type->nested_type_count()) return nullptr;
      type = type->nested_type(static_cast<int>(index));
    }
    return type;
  }

  bool write(std::string_view body, Output& out) const override {
    const pb::Descriptor* type = select(body);
    return type != nullptr && ProtoReader(layouts_, out).read(*type, body);
  }

  std::optional<lake::Column> describe_body(std::string_view body, Description& limits) const override {
    if (body.empty()) body = {"\0", 1};
    const pb::Descriptor* type = select(body);
    return type != nullptr ? std::optional(ProtoDescriber(limits).message(*type)) : std::nullopt;
  }

  pb::DescriptorPool pool_;
  ProtoFiles files_;
  Layouts layouts_;
};

}  // namespace

Compiled compile_protobuf(const Document& document) {
  auto decoder = std::make_shared<ProtobufDecoder>();
  if (const Status built = decoder->build(document); !built) return built.error();
  return decoder;
}

}  // namespace queen::schema
