#include "broker/query/payload_decryptor.h"

#include <simdjson.h>

#include "crypto/payload_cipher.h"

namespace queen::broker {
namespace {

// Responses embed payloads verbatim, and an envelope pushed by a client may contain anything that was
// encrypted with the same key, so its plaintext must be validated.
bool is_json(BytesView text) {
  simdjson::dom::parser parser;
  return parser.parse(text.data(), text.size()).error() == simdjson::SUCCESS;
}

struct Decrypted {
  std::size_t message = 0, begin = 0, size = 0;
};

}  // namespace

std::optional<Bytes> PayloadDecryptor::decrypt_text(BytesView stored) const {
  if (cipher_ == nullptr) return std::nullopt;
  auto text = cipher_->decrypt(stored);
  if (!text || !is_json(*text)) return std::nullopt;
  return text;
}

void PayloadDecryptor::decrypt(Messages& messages, std::size_t first) const {
  if (cipher_ == nullptr) return;
  Bytes texts;  // one buffer for all, because readers search `buffers` for the owner of a view
  std::vector<Decrypted> decrypted;
  for (std::size_t i = first; i < messages.messages.size(); ++i) {
    const Message& message = messages.messages[i];
    if (message.null_payload) continue;
    const auto text = message.encrypted ? cipher_->decrypt(message.payload) : decrypt_text(message.payload);
    if (!text) continue;
    decrypted.push_back({i, texts.size(), text->size()});
    texts += *text;
  }
  if (decrypted.empty()) return;
  const auto buffer = std::make_shared<const Bytes>(std::move(texts));
  for (const Decrypted& one : decrypted) {
    Message& message = messages.messages[one.message];
    message.encrypted = false;
    message.payload = BytesView(*buffer).substr(one.begin, one.size);
    message.null_payload = message.payload == "null";
    if (message.null_payload) message.payload = {};
  }
  messages.buffers.push_back(buffer);
}

}  // namespace queen::broker
