// Both binary encodings, and what a build does with the messages of an older or a newer one.
#include "wire/binary.h"

#include <fmt/ranges.h>
#include <gtest/gtest.h>

#include "wire/msgpack.h"

namespace queen::wire::binary_test {

enum class Colour : std::uint8_t { red = 1, blue = 3 };
BOOST_DESCRIBE_ENUM(Colour, red, blue)
struct Empty {
  bool operator==(const Empty&) const = default;
};
BOOST_DESCRIBE_STRUCT(Empty, (), ())
struct Sample {
  bool flag = false;
  Colour colour = Colour::red;
  std::variant<Empty, Pid> choice;
  std::optional<std::int16_t> number;
  std::vector<std::string> names;
  bool operator==(const Sample&) const = default;
};
BOOST_DESCRIBE_STRUCT(Sample, (), (flag, colour, choice, number, names))
const Sample kSample{true, Colour::blue, Pid{7}, -2, {"ab"}};

struct Older {
  std::uint32_t id = 0;
};
BOOST_DESCRIBE_STRUCT(Older, (), (id))
struct Newer {
  static constexpr std::size_t kOriginalFields = 1;
  std::uint32_t id = 0;
  std::uint16_t weight = 5;
  std::string label = {};
  bool operator==(const Newer&) const = default;
};
BOOST_DESCRIBE_STRUCT(Newer, (), (id, weight, label))

struct Fixed {
  static Bytes write(const auto& value) { return to_binary(value); }
  template <class T>
  static std::optional<T> read(BytesView bytes) {
    T value{};
    return read_binary(bytes, value) ? std::optional(value) : std::nullopt;
  }
};
struct Packed {
  struct Format {
    static constexpr MsgpackType kStrings = MsgpackType::str;
  };
  static Bytes write(const auto& value) {
    Bytes out;
    MsgpackWriter<Format>{out}(value);
    return out;
  }
  template <class T>
  static std::optional<T> read(BytesView bytes) {
    T value{};
    MsgpackReader<Format> reader(bytes);
    reader(value);
    return reader.status("sample") ? std::optional(value) : std::nullopt;
  }
};

std::string hex(BytesView bytes) {
  return fmt::format("{:02x}", fmt::join(std::vector<std::uint8_t>(bytes.begin(), bytes.end()), ""));
}

template <class>
class BinaryEncodings : public ::testing::Test {};
using Encodings = ::testing::Types<Fixed, Packed>;
TYPED_TEST_SUITE(BinaryEncodings, Encodings, );

TEST(Binary, WritesTheDocumentedBytes) {
  EXPECT_EQ(hex(Fixed::write(kSample)), "010301070000000000000001feff01000000020000006162");
  EXPECT_EQ(hex(Packed::write(kSample)), "95c303920107fe91a26162");
}

TYPED_TEST(BinaryEncodings, ReadsAWholeMessageAndNothingShorterOrLonger) {
  const Bytes bytes = TypeParam::write(kSample);
  EXPECT_EQ(TypeParam::template read<Sample>(bytes), kSample);
  EXPECT_FALSE(TypeParam::template read<Sample>(bytes + '\0'));
  for (std::size_t size = 0; size < bytes.size(); ++size)
    EXPECT_FALSE(TypeParam::template read<Sample>(bytes.substr(0, size))) << size;
}

TYPED_TEST(BinaryEncodings, RejectsUnknownEnumeratorsAlternativesAndBooleans) {
  const Bytes two = TypeParam::write(std::uint8_t{2});
  EXPECT_FALSE(TypeParam::template read<Colour>(two));
  EXPECT_FALSE(TypeParam::template read<bool>(two));
  EXPECT_FALSE(TypeParam::template read<std::variant<Pid>>(TypeParam::write(kSample.choice)));
}

TYPED_TEST(BinaryEncodings, ReadsAMissingAddedFieldAsItsDefault) {
  const Bytes bytes = TypeParam::write(std::variant<Older>(Older{9}));
  EXPECT_EQ(TypeParam::template read<std::variant<Newer>>(bytes), std::variant<Newer>(Newer{9, 5, ""}));
}

TYPED_TEST(BinaryEncodings, RejectsAMissingOriginalField) {
  EXPECT_FALSE(TypeParam::template read<Newer>(TypeParam::write(Empty{})));
}

TYPED_TEST(BinaryEncodings, KeepsTheOlderBytesWhileAddedFieldsAreUnused) {
  EXPECT_EQ(TypeParam::write(Newer{9}), TypeParam::write(Older{9}));
}

TYPED_TEST(BinaryEncodings, AnOlderBuildRejectsAnAddedFieldThatIsUsed) {
  for (const Newer& newer : {Newer{9, 0, ""}, Newer{9, 5, "x"}}) {
    const Bytes bytes = TypeParam::write(newer);
    EXPECT_EQ(TypeParam::template read<Newer>(bytes), newer);
    EXPECT_FALSE(TypeParam::template read<Older>(bytes));
  }
}

TEST(Msgpack, AStructGainsFieldsAtAnyDepth) {
  const std::vector<Newer> list = {{1}, {2, 6}, {3}};
  EXPECT_EQ(Packed::read<std::vector<Newer>>(Packed::write(list)), list);
  EXPECT_FALSE(Packed::read<std::vector<Older>>(Packed::write(list)));
}

TEST(Binary, DoesNotAllocateForElementsThatAreOnlyAnnounced) {
  std::vector<Sample> list;
  EXPECT_FALSE(read_binary("\xff\xff\xff\xff....", list));
  EXPECT_EQ(list.capacity(), 0U);
  EXPECT_FALSE(Packed::read<std::vector<Sample>>("\xdd\xff\xff\xff\xff"));
}

struct Call {
  std::int8_t id = 0;
  std::optional<std::int8_t> wait;
  BytesView body;
};
struct CallFormat {
  static void layout(auto& io, Is<Call> auto& call) {
    io.constant('v');
    io(call.id, call.wait);
    io.rest(call.body);
  }
  static void write(auto& out, const std::optional<std::int8_t>& wait) { out(wait.value_or(-1)); }
  static void read(auto& in, std::optional<std::int8_t>& wait) {
    if (const auto number = in.template next<std::int8_t>(); number >= 0) wait = number;
  }
};

TEST(Binary, AFormatReplacesTheLayoutOfExactlyItsTypes) {
  const Bytes bytes = to_binary<CallFormat>(Call{1, std::nullopt, "ab"});
  EXPECT_EQ(hex(bytes), "7601ff6162");
  Call call;
  ASSERT_TRUE(read_binary<CallFormat>(bytes, call));
  EXPECT_EQ(call.wait, std::nullopt);
  EXPECT_EQ(call.body, "ab");
  EXPECT_FALSE(read_binary<CallFormat>("w\1\1", call));
}

}  // namespace queen::wire::binary_test
