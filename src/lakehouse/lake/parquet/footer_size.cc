// libparquet decodes a column chunk of three bytes into a structure of several hundred, and has no limit on
// the total. A real chunk takes about a hundred bytes, so a limit on the footer's size would either reject
// large files or admit hostile ones. This counts the elements of its lists instead. Source:
// https://github.com/apache/thrift/blob/master/doc/specs/thrift-compact-protocol.md
#include <fmt/format.h>

#include "lake/row_group.h"
#include "lake/statistics.h"

namespace queen::lake {
namespace {

// Accepts only the constructs that Queen's footers have.
class ThriftWalk {
 public:
  explicit ThriftWalk(BytesView bytes) : rest_(bytes), memory_bytes_(bytes.size()) {}

  std::uint64_t memory_bytes() { return skip_struct(1) ? memory_bytes_ : UINT64_MAX; }

 private:
  static constexpr unsigned kTrue = 1, kFalse = 2, kI16 = 4, kI32 = 5, kI64 = 6, kBinary = 8, kList = 9,
                            kStruct = 12;
  static constexpr int kRowGroupDepth = 2, kColumnMetaDataDepth = 4, kDepthMax = 8;

  // At the end it returns a byte that is neither a type nor the last of a varint.
  unsigned byte() {
    if (rest_.empty()) return 0xFF;
    const auto value = static_cast<unsigned char>(rest_.front());
    rest_.remove_prefix(1);
    return value;
  }

  bool varint(std::uint64_t& value) {
    value = 0;
    for (int shift = 0; shift < 64; shift += 7) {
      const std::uint64_t next = byte();
      value |= (next & 0x7F) << shift;
      if (next < 0x80) return true;
    }
    return false;
  }

  bool skip_value(unsigned type, int depth) {
    if (type == kStruct) return depth < kDepthMax && skip_struct(depth + 1);
    if (type == kTrue || type == kFalse) return true;
    std::uint64_t value = 0;
    if (type >= kI16 && type <= kI64) return varint(value);
    if (type != kBinary || !varint(value) || value > rest_.size()) return false;
    rest_.remove_prefix(value);
    return true;
  }

  bool skip_struct(int depth) {
    for (unsigned field = 0, header = byte(); header != 0; header = byte()) {
      const unsigned delta = header >> 4, type = header & 0x0F;
      field += delta;
      if (delta == 0 || field > INT16_MAX ||
          !(type == kList ? skip_list(field, depth) : skip_value(type, depth)))
        return false;
    }
    return true;
  }

  // libparquet ignores the declared type of the elements, so a false one could hide data from this walk.
  static bool is_element_type(unsigned type, unsigned field, int depth) {
    constexpr unsigned kEncodings = 2, kPathInSchema = 3, kEncodingStats = 13;
    if (depth != kColumnMetaDataDepth) return depth <= kRowGroupDepth && type == kStruct;
    return (field == kEncodings && type == kI32) || (field == kPathInSchema && type == kBinary) ||
           (field == kEncodingStats && type == kStruct);
  }

  bool skip_list(unsigned field, int depth) {
    constexpr std::uint64_t kLongForm = 15, kOuterElementBytes = 1024, kInnerElementBytes = 32;
    const unsigned header = byte(), type = header & 0x0F;
    std::uint64_t count = header >> 4;
    if (!is_element_type(type, field, depth) || (count == kLongForm && !varint(count))) return false;
    for (; count > 0; --count) {
      if (!skip_value(type, depth)) return false;
      memory_bytes_ += depth <= kRowGroupDepth ? kOuterElementBytes : kInnerElementBytes;
    }
    return true;
  }

  BytesView rest_;
  std::uint64_t memory_bytes_;
};

}  // namespace

Status check_footer_memory(BytesView tail, std::uint64_t memory_bytes_max) {
  constexpr std::uint64_t kExpansionMax = 256;
  const auto bytes = footer_bytes(tail);
  if (!bytes) return bytes.error();
  if (*bytes <= memory_bytes_max / kExpansionMax) return {};
  if (*bytes <= tail.size() &&
      ThriftWalk(tail.substr(tail.size() - *bytes)).memory_bytes() <= memory_bytes_max)
    return {};
  return Error{
      Errc::corrupt,
      fmt::format("the Parquet footer is damaged, or exceeds the size limit of {} bytes when decoded",
                  memory_bytes_max)};
}

}  // namespace queen::lake
