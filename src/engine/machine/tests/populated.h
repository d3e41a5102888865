// One value of every command and outcome, in which every field is set and every list has one element.
#pragma once

#include <boost/core/type_name.hpp>
#include <boost/mp11/algorithm.hpp>
#include <boost/pfr.hpp>
#include <string>
#include <vector>

#include "machine/commands/commands.h"

namespace queen::machine::testing {

// Strings get the name of their field and numbers count up. Also writes down the names of the fields, so that
// a golden file notices when two fields of one type change places.
class Populator {
 public:
  std::string fields;

  template <class T>
  void fill(T& value, std::string_view name) {
    if constexpr (std::is_same_v<T, bool> || std::is_enum_v<T>)
      value = static_cast<T>(1);
    else if constexpr (std::is_integral_v<T>)
      value = static_cast<T>(++count_);
    else
      fill_struct(value, name);
  }
  void fill(std::string& value, std::string_view name) { value = name; }
  void fill(Uuid& value, std::string_view) { value.bytes.fill(++count_); }
  void fill(Hash128& value, std::string_view) { value.canonical.fill(++count_); }
  void fill(Pid& value, std::string_view) { value = Pid{1}; }
  void fill(SharedBytes& value, std::string_view name) { value = name; }
  void fill(StoredPayload&, std::string_view) {}
  template <class T, std::size_t N>
  void fill(SmallVector<T, N>& values, std::string_view name) {
    fill(values.emplace_back(), name);
  }
  template <class T>
  void fill(std::optional<T>& value, std::string_view name) {
    fill(value.emplace(T()), name);
  }
  template <class T>
  void fill(std::vector<T>& values, std::string_view name) {
    fill(values.emplace_back(), name);
  }
  template <class Key, class Value>
  void fill(std::map<Key, Value>& values, std::string_view name) {
    Key key;
    fill(key, name);
    fill(values[key], name);
  }

 private:
  template <class T>
  void fill_struct(T& value, std::string_view) {
    fields += '(';
    if constexpr (!std::is_empty_v<T>)
      boost::pfr::for_each_field_with_name(value, [this](std::string_view name, auto& field) {
        if (fields.back() != '(') fields += ',';
        fields += name;
        this->fill(field, name);
      });
    fields += ')';
    make_consistent(value);
  }

  static void make_consistent(auto&) {}
  static void make_consistent(PushBatch& batch) {
    batch.hashes = batch.hashes.str() + Bytes(kHashBytes - batch.hashes.size(), '#');
    batch.frame_ends = {static_cast<std::uint32_t>(batch.frames.size())};
  }
  static void make_consistent(PushCommand& push) { push.batch_bytes_max = 1U << 20; }
  static void make_consistent(ColdAppend& append) { append.hashes.resize(2 * kHashBytes, '#'); }
  static void make_consistent(TimerFireCommand::Timer& timer) { timer.batch = timer.item = 0; }
  static void make_consistent(store::Matches& matches) { matches.bits = "\x03"; }
  static void make_consistent(store::Recurrence& recurrence) { recurrence.interval_us = 0; }
  static void make_consistent(TimerOp& op) { op.transaction_id.clear(); }

  std::uint8_t count_ = 0;
};

template <class Message>
struct Populated {
  std::string layout;  // the name of the body's type and of its fields
  Message message;
};

// Returns a copy of `message` for each alternative of its body.
template <class Message>
std::vector<Populated<Message>> with_every_body(Message message) {
  std::vector<Populated<Message>> out;
  boost::mp11::mp_for_each<typename decltype(message.body)::Variant>([&]<class Body>(Body body) {
    Populator populator;
    populator.fill(body, {});
    message.body = std::move(body);
    const std::string type = boost::core::type_name<Body>();
    out.push_back({type.substr(type.rfind(':') + 1) + populator.fields, message});
  });
  return out;
}

}  // namespace queen::machine::testing
