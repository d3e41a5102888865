#include "broker/query/payload_decryptor.h"

#include <gtest/gtest.h>

#include "crypto/payload_cipher.h"

namespace queen::broker::payload_decryptor_test {
namespace {

struct PayloadDecryptorTest : ::testing::Test {
  std::unique_ptr<crypto::PayloadCipher> cipher =
      std::move(*crypto::PayloadCipher::from_hex(std::string(64, '5')));
  std::unique_ptr<crypto::PayloadCipher> other =
      std::move(*crypto::PayloadCipher::from_hex(std::string(64, '6')));
  Messages messages;
  void add(const Bytes& stored, bool encrypted) {
    messages.buffers.push_back(std::make_shared<const Bytes>(stored));
    Message message;
    message.payload = *messages.buffers.back();
    message.encrypted = message.stored_encrypted = encrypted;
    messages.messages.push_back(message);
  }
  std::string describe(std::size_t i) const {
    const Message& message = messages.messages.at(i);
    return std::string(message.encrypted ? "encrypted " : "") +
           (message.null_payload ? "-" : Bytes(message.payload));
  }
};

TEST_F(PayloadDecryptorTest, DecryptsEnvelopesIntoOneBuffer) {
  const Bytes foreign = *other->encrypt("1");
  add(*cipher->encrypt("{\"a\":1}"), true);
  add("{\"plain\":true}", false);
  add(*cipher->encrypt("null"), true);
  add(foreign, true);
  add(*cipher->encrypt("[2]"), false);
  const Bytes no_json = *cipher->encrypt("a secret of another kind");
  add(no_json, false);
  PayloadDecryptor(cipher.get()).decrypt(messages, 0);
  EXPECT_EQ(describe(0), "{\"a\":1}");
  EXPECT_EQ(describe(1), "{\"plain\":true}");
  EXPECT_EQ(describe(2), "-");
  EXPECT_EQ(describe(3), "encrypted " + foreign);
  EXPECT_EQ(describe(4), "[2]");
  EXPECT_EQ(describe(5), no_json);
  EXPECT_EQ(messages.buffers.size(), 7U);
  EXPECT_TRUE(messages.messages[0].stored_encrypted && messages.messages[3].stored_encrypted &&
              !messages.messages[4].stored_encrypted);
}

TEST_F(PayloadDecryptorTest, SkipsEarlierMessagesAndRequiresKey) {
  const Bytes envelope = *cipher->encrypt("1");
  add(envelope, true);
  add(envelope, true);
  PayloadDecryptor(nullptr).decrypt(messages, 0);
  EXPECT_EQ(describe(1), "encrypted " + envelope);
  EXPECT_FALSE(PayloadDecryptor(nullptr).decrypt_text(envelope));
  PayloadDecryptor(cipher.get()).decrypt(messages, 1);
  EXPECT_EQ(describe(0), "encrypted " + envelope);
  EXPECT_EQ(describe(1), "1");
}

}  // namespace
}  // namespace queen::broker::payload_decryptor_test
