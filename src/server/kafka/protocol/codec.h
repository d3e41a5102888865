// The primitive types of the Kafka protocol: https://kafka.apache.org/protocol#protocol_types, and KIP-482
// for flexible versions.
//
// messages.h has a struct for each request and response, with two functions. visit() reads, writes or
// measures it. rejection() returns the response that fails a whole request, with the error wherever a client
// looks for it.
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

class RequestMemory;
template <class T>
class ResponseArray;

// Reads into the fields that it is given, writes them, or measures them. After a failed read, all reads give
// zero.
class Codec {
 public:
  // The most elements in all arrays and tagged fields of one message, which bounds the work of its handler.
  static constexpr std::size_t kElementsMax = 100'000;
  // The most bytes in those strings of one message that are not UTF-8. Repairing them is slow, and may triple
  // their size.
  static constexpr std::size_t kRepairedBytesMax = 64 << 10;

  // What a reader may make of its input.
  struct Limits {
    std::size_t elements = kElementsMax, allocated_bytes = SIZE_MAX;
    RequestMemory* memory = nullptr;  // if set, it is charged before each allocation
  };
  enum class Depth : bool { whole, without_response_arrays };

  // A BytesView that is read borrows from `in`.
  static Codec reader(BytesView in, std::int16_t version, bool flexible) {
    return {Mode::read, in, nullptr, version, flexible};
  }
  // Appends to `out`.
  static Codec writer(Bytes& out, std::int16_t version, bool flexible) {
    return {Mode::write, {}, &out, version, flexible};
  }
  // Only counts. Unless `depth` is whole, it leaves out the contents of ResponseArrays and of records, and
  // counts the longest form of their lengths.
  static Codec measurer(std::int16_t version, bool flexible, Depth depth) {
    return {depth == Depth::whole ? Mode::measure : Mode::measure_part, {}, nullptr, version, flexible};
  }

  void set_limits(const Limits& limits) { limits_ = limits; }
  bool ok() const { return in_.ok(); }
  // Returns whether a read has failed at one of the two numbers of its Limits.
  bool exceeds_limits() const {
    return elements_ > limits_.elements || allocated_bytes_ > limits_.allocated_bytes;
  }
  BytesView rest() const { return in_.rest(); }
  std::size_t elements() const { return elements_; }
  // Returns the heap memory of what has been read or measured, without records.
  std::size_t allocated_bytes() const { return allocated_bytes_; }
  // Return the encoded size of what has been measured, and how much of that is records.
  std::size_t size() const { return size_; }
  std::size_t records_bytes() const { return records_bytes_; }

  // Makes room for writing that many bytes.
  void reserve(std::size_t bytes) { out_->reserve(out_->size() + bytes); }

  void operator()(bool& value);
  void operator()(std::int8_t& value);
  void operator()(std::int16_t& value);
  void operator()(std::uint16_t& value);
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
  void bytes(Bytes& value);
  // The records of a request stay in its frame, and those of a response count against the ResponseBudget.
  void records(BytesView& value);
  void records(Bytes& value);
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
    transfer(array, count(array.size(), sizeof(T)).value_or(0));
  }
  template <class T>
  void operator()(std::optional<std::vector<T>>& array, int nullable_from) {
    if (!array && version < nullable_from) array.emplace();
    if (const Length size = count(array ? Length(array->size()) : std::nullopt, sizeof(T)))
      transfer(array ? *array : array.emplace(), *size);
  }
  template <class T>
  void operator()(ResponseArray<T>& array) {
    if (!skips_contents()) (*this)(array.elements_);
  }
  template <class T>
  void operator()(std::optional<ResponseArray<T>>& array, int nullable_from) {
    if (skips_contents()) return;
    if (!array && version < nullable_from) array.emplace();
    if (const Length size = count(array ? Length(array->size()) : std::nullopt, sizeof(T)))
      transfer((array ? *array : array.emplace()).elements_, *size);
  }

  const std::int16_t version;

 private:
  using Length = std::optional<std::size_t>;  // empty for null

  enum class Mode : std::uint8_t { read, write, measure, measure_part };

  Codec(Mode mode, BytesView in, Bytes* out, std::int16_t api_version, bool flexible)
      : version(api_version), mode_(mode), in_(in), out_(out), flexible_(flexible) {}

  bool reads() const { return mode_ == Mode::read; }
  // Returns whether a measurer leaves out the contents of an array or of records. If so, this call has
  // counted their length field.
  bool skips_contents();
  // Counts a heap block before it is allocated. Returns ok().
  bool allocate(std::size_t bytes);
  void put(BytesView bytes);

  template <class T>
  void transfer(std::vector<T>& array, std::size_t size) {
    if (reads()) array = std::vector<T>(size);
    for (T& element : array) (*this)(element);
  }
  template <class T>
  void integer(T& value);
  // These write or measure their first argument, or return what they read.
  template <class Fixed>
  Length length(Length given);
  Length count(Length given, std::size_t element_bytes);
  std::optional<std::string> text(std::optional<std::string_view> given);

  const Mode mode_;
  ByteReader in_;
  Bytes* const out_;  // null unless it writes
  const bool flexible_;
  Limits limits_;
  std::size_t elements_ = 0, allocated_bytes_ = 0, repaired_bytes_ = 0, size_ = 0, records_bytes_ = 0;
};

}  // namespace queen::kafka
