#include "query/read/payload_decryptor.h"

#include <gtest/gtest.h>

#include "base/text.h"
#include "crypto/payload_cipher.h"
#include "query/dead_letter_payload.h"
#include "store/schema/tables.h"

namespace queen::query::payload_decryptor_test {
namespace {

constexpr crypto::Binding kPayload{crypto::Purpose::payload, "t"};

struct PayloadDecryptorTest : ::testing::Test {
  std::unique_ptr<crypto::PayloadCipher> cipher =
      std::move(*crypto::PayloadCipher::from_hex(std::string(64, '5')));
  std::unique_ptr<crypto::PayloadCipher> other =
      std::move(*crypto::PayloadCipher::from_hex(std::string(64, '6')));
  store::Store store;
  PayloadDecryptor decryptor{cipher.get(), store};
  Messages messages;
  void add(const Bytes& stored, bool encrypted) {
    messages.buffers.push_back(std::make_shared<const Bytes>(stored));
    Message message;
    message.payload = *messages.buffers.back();
    message.encrypted = encrypted;
    messages.messages.push_back(message);
  }
  std::vector<std::string> payloads() const {
    std::vector<std::string> out;
    for (const Message& message : messages.messages)
      out.emplace_back(message.null_payload ? "-" : message.payload);
    return out;
  }
};

TEST_F(PayloadDecryptorTest, DecryptsOnlyFlaggedPayloadsIntoOneBuffer) {
  const Bytes copied = cipher->encrypt(kPayload, "[2]");
  add(cipher->encrypt(kPayload, "{}"), true);
  add(copied, false);
  add(cipher->encrypt(kPayload, "null"), true);
  decryptor.decrypt("t", messages);
  EXPECT_EQ(payloads(), (std::vector<std::string>{"{}", copied, "-"}));
  EXPECT_EQ(messages.buffers.size(), 4U);
  EXPECT_FALSE(messages.key_error);
}

TEST_F(PayloadDecryptorTest, StopsBeforeAMessageWhoseKeyIsMissing) {
  add(cipher->encrypt(kPayload, "1"), true);
  add(other->encrypt(kPayload, "2"), true);
  add("3", false);
  decryptor.decrypt("t", messages);
  EXPECT_EQ(payloads(), std::vector<std::string>{"1"});
  ASSERT_TRUE(messages.key_error);
  EXPECT_EQ(messages.key_error->code, ErrorCode::encryption_key_missing);
  EXPECT_NE(messages.key_error->error.find(other->current_key_id()), std::string::npos);
}

TEST_F(PayloadDecryptorTest, ReportsAKeyThatIsRecordedAsLost) {
  const Bytes stored = other->encrypt(kPayload, "1");
  EXPECT_FALSE(decryptor.plaintext("t", stored));
  const auto [flag, value] = EncryptionKeys::set_state(other->current_key_id(), KeyState::lost);
  store::kFlags.put(store, std::string_view(flag), value.value());
  EXPECT_EQ(decryptor.plaintext("t", stored).value(), std::nullopt);
  EXPECT_EQ(decryptor.decrypt("t", stored).value(), json_string(stored));
  EXPECT_EQ(decryptor.plaintext("t", cipher->encrypt(kPayload, "2")).value(), "2");
}

TEST_F(PayloadDecryptorTest, RefusesAPayloadThatIsNotAnEnvelope) {
  const auto text = decryptor.decrypt(
      "t",
      R"({"encrypted":"iG0QQQ==","iv":"oKGio6SlpqeoqaqrrK2urw==","authTag":"DUMCtcxgyOr5p44YCGUFkQ=="})");
  ASSERT_FALSE(text);
  EXPECT_NE(text.error().error.find("names no key"), std::string::npos);
}

TEST(DeadLetterPayload, IsEncryptedOnlyIfItsMessageWas) {
  const Bytes stored = R"({"keyId":"00000000","data":""})";
  for (const bool encrypted : {false, true})
    EXPECT_EQ(DeadLetterPayload::decode(DeadLetterPayload{stored, encrypted}.encode()).encrypted, encrypted);
}

}  // namespace
}  // namespace queen::query::payload_decryptor_test
