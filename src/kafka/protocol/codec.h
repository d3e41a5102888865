// The primitive types of the Kafka protocol: https://kafka.apache.org/protocol#protocol_types, and KIP-482
// for flexible versions.
//
// messages.h has a struct for each request and response, with two functions. visit() reads or writes it.
// rejection() returns the response that fails a whole request, with the error wherever a client looks for it.
#pragma once

#include <optional>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "kafka/protocol/errors.h"

namespace queen::kafka {

struct ApiInfo {
  std::string_view name;
  std::int16_t key, version_min, version_max, flexible_from;
};

// Either reads into the fields that it is given or writes them. After a failed read, all reads give zero.
class Codec {
 public:
  // Of all arrays in one message, which bounds its memory and the work of its handler.
  static constexpr std::size_t kElementsMax = 100'000;

  // A BytesView that is read borrows from `in`.
  static Codec reader(BytesView in, std::int16_t version, bool flexible) {
    return {in, nullptr, version, flexible};
  }
  // Appends to `out`.
  static Codec writer(Bytes& out, std::int16_t version, bool flexible) {
    return {{}, &out, version, flexible};
  }

  bool ok() const { return in_.ok(); }
  BytesView rest() const { return in_.rest(); }
  // Returns the heap memory of what has been read.
  std::size_t allocated_bytes() const { return allocated_bytes_; }

  // Makes room for writing that many bytes.
  void reserve(std::size_t size) { out_->reserve(out_->size() + size); }

  void operator()(bool& value);
  void operator()(std::int8_t& value);
  void operator()(std::int16_t& value);
  void operator()(std::int32_t& value);
  void operator()(std::int64_t& value);
  void operator()(Code& value);
  void operator()(Uuid& value);
  // As in Kafka, invalid UTF-8 is read as U+FFFD.
  // A string that is written is cut to the protocol's limit of 32,767 bytes.
  void operator()(std::string& value);
  // In a version before `nullable_from`, null is written as empty.
  void operator()(std::optional<std::string>& value, int nullable_from);
  // Null is read as empty.
  void bytes(BytesView& value);
  void bytes(Bytes& value);
  // Skips them, or writes that there are none.
  void tagged_fields();

  template <class T>
  void operator()(T& structure) {
    visit(*this, structure);
  }
  template <class T>
  void operator()(std::optional<T>& structure, int /*nullable_from*/) {
    std::int8_t marker = structure ? 1 : -1;
    (*this)(marker);
    if (marker >= 0) visit(*this, structure ? *structure : structure.emplace());
  }
  template <class T>
  void operator()(std::vector<T>& array) {
    elements(array, count(array.size(), sizeof(T)).value_or(0));
  }
  template <class T>
  void operator()(std::optional<std::vector<T>>& array, int nullable_from) {
    if (!array && version < nullable_from) array.emplace();
    if (const Length size = count(array ? Length(array->size()) : std::nullopt, sizeof(T)))
      elements(array ? *array : array.emplace(), *size);
  }

  const std::int16_t version;

 private:
  using Length = std::optional<std::size_t>;  // empty for null

  Codec(BytesView in, Bytes* out, std::int16_t api_version, bool flexible)
      : version(api_version), in_(in), out_(out), flexible_(flexible) {}

  template <class T>
  void elements(std::vector<T>& array, std::size_t size) {
    if (out_ == nullptr) array = std::vector<T>(size);
    for (T& element : array) (*this)(element);
  }
  template <class T>
  void integer(T& value);
  // These write their first argument, or return what they read.
  template <class Fixed>
  Length length(Length given);
  Length count(Length given, std::size_t element_bytes);
  std::optional<std::string> text(std::optional<std::string_view> given);

  ByteReader in_;
  Bytes* const out_;  // null while reading
  const bool flexible_;
  std::size_t elements_ = 0, allocated_bytes_ = 0;
};

}  // namespace queen::kafka
