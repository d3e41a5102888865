// The JSON of one value, and the limits on producing it. Each step of a decoder consumes input or writes
// output, so the limit on the size bounds the work too. Steps that do neither call revisit().
#pragma once

#include <cmath>
#include <vector>

#include "json/writer.h"
#include "lake/logical_values.h"
#include "schema/decoder.h"

namespace queen::schema {

inline constexpr int kDepthMax = 100;
inline constexpr std::size_t kItemsMax = 1 << 20;

// A method that returns false has met damage or a limit, and the decoder must then stop.
class Output : public JsonWriter {
 public:
  // The position of `"key":value`, from the start of the JSON.
  struct Entry {
    std::uint32_t begin, value, end;
  };

  Output(std::string& out, std::size_t bytes_max, Form form)
      : JsonWriter(out), text_(out), start_(out.size()), bytes_max_(bytes_max), form_(form) {}
  bool logical() const { return form_ == Form::logical; }
  // Takes back the output unless it is `complete` and within the limits.
  Decoded finish(bool complete);

  // Returns `within`, and remembers that a limit was the reason if it is false.
  bool limit(bool within) {
    too_large_ |= !within;
    return within;
  }
  bool has_room(std::size_t bytes = 0) { return limit(size() + bytes <= bytes_max_); }
  bool revisit(std::size_t bytes) { return limit((revisited_bytes_ += bytes) <= kPassesMax * bytes_max_); }

  bool utf8(std::string_view bytes);
  bool binary(std::string_view bytes);
  // Copies JSON, with spaces for its line breaks.
  bool one_line(std::string_view json);
  // `unscaled` is big-endian, in two's complement.
  bool scaled(std::string_view unscaled, std::int64_t scale);
  void moment(const lake::Moment& moment);
  template <class Float>
  void real(Float value) {
    char buffer[32];
    if (std::isfinite(value))
      raw({buffer, std::to_chars(buffer, std::end(buffer), value).ptr});
    else
      text(std::isnan(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity");
  }

  // A map is open('{'), an entry() for each key, and close_map(), which sorts it. Of equal keys the last
  // counts.
  template <class WriteValue>
  bool entry(std::vector<Entry>& entries, std::string_view bytes, const WriteValue& write_value) {
    const std::uint32_t begin = size() + (entries.empty() ? 0 : 1);
    if (!limit(entries.size() < kItemsMax) || !accepts(bytes)) return false;
    key(bytes);
    const std::uint32_t value = size();
    if (!write_value()) return false;
    entries.push_back({begin, value, size()});
    return true;
  }
  bool close_map(std::vector<Entry>& entries);

 private:
  static constexpr std::size_t kPassesMax = 8;

  std::uint32_t size() const { return static_cast<std::uint32_t>(text_.size() - start_); }
  bool accepts(std::string_view string);

  std::string& text_;
  const std::size_t start_;
  const std::size_t bytes_max_;
  const Form form_;
  std::size_t revisited_bytes_ = 0;
  bool too_large_ = false;
};

}  // namespace queen::schema
