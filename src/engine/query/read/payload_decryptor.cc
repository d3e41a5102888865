#include "query/read/payload_decryptor.h"

#include "base/text.h"
#include "crypto/envelope.h"
#include "crypto/payload_cipher.h"

namespace queen::query {

RequestResult<std::optional<Bytes>> PayloadDecryptor::plaintext(std::string_view tenant,
                                                                BytesView stored) const {
  if (const crypto::PayloadCipher* cipher = keys_.cipher()) {
    if (auto text = cipher->decrypt({crypto::Purpose::payload, tenant}, stored)) return text;
  }

  const auto envelope = crypto::read_envelope(stored);
  if (!envelope)
    return RequestError{
        ErrorCode::encryption_key_missing,
        "a payload is marked as encrypted but names no key; move the group past it, or purge it"};
  if (keys_.state_of(envelope->key_id) == KeyState::lost) return std::optional<Bytes>();
  return key_missing_error(envelope->key_id);
}

RequestResult<Bytes> PayloadDecryptor::decrypt(std::string_view tenant, BytesView stored) const {
  auto text = plaintext(tenant, stored);
  if (!text) return std::move(text).error();
  return *text ? **std::move(text) : json_string(stored);
}

void PayloadDecryptor::decrypt(std::string_view tenant, Messages& messages) const {
  // All plaintexts go into one buffer. Callers search the list `messages.buffers` for the buffer that holds
  // each payload, which would be slow with one buffer per message.
  Bytes texts;
  std::vector<std::size_t> sizes;
  for (auto at = messages.messages.begin(); at != messages.messages.end(); ++at) {
    if (!at->encrypted || at->null_payload) continue;
    auto text = decrypt(tenant, at->payload);
    if (!text) {
      messages.key_error = std::move(text).error();
      messages.messages.erase(at, messages.messages.end());
      break;
    }
    sizes.push_back(text->size());
    texts += *text;
  }
  if (sizes.empty()) return;

  // The buffer no longer grows, so the payloads can now point into it.
  BytesView rest = *messages.buffers.emplace_back(std::make_shared<const Bytes>(std::move(texts)));
  auto size = sizes.begin();
  for (Message& message : messages.messages) {
    if (!message.encrypted || message.null_payload) continue;
    const BytesView text = rest.substr(0, *size++);
    rest.remove_prefix(text.size());
    message.null_payload = text == "null";
    message.payload = message.null_payload ? BytesView() : text;
  }
}

}  // namespace queen::query
