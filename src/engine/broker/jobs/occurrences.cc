#include "broker/jobs/occurrences.h"

#include "base/message_content.h"
#include "base/text.h"
#include "crypto/envelope.h"
#include "crypto/payload_cipher.h"

namespace queen::broker {
namespace {

Bytes with_headers(BytesView payload, BytesView encoded) {
  MessageContent content = MessageContent::of(payload);
  if (content.headers.empty()) {
    content.headers.encoded = encoded;
    return content.encode();
  }

  const Bytes all = Bytes(content.headers.encoded).append(encoded);
  content.headers.encoded = all;
  return content.encode();
}

}  // namespace

std::string raw_message(BytesView payload) {
  return R"({"_raw_b64":")" + base64(payload) + "\"}";
}

const std::optional<Occurrences::Due>& Occurrences::due_of(store::Recurrence recurrence,
                                                           std::int64_t due_us) {
  const auto [at, is_new] = known_.try_emplace({due_us, std::move(recurrence)});
  if (!is_new) return at->second;
  const auto schedule = machine::Schedule::of(at->first.second);
  if (!schedule) return at->second;

  Due due{.occurrence = schedule->catch_up(due_us, now_us_), .headers = {}, .id_suffix = {}};
  append_header(due.headers, {machine::kDueAtHeader, iso_micros(due.occurrence.due_us)});
  append_header(due.headers, {machine::kMissedHeader, std::to_string(due.occurrence.missed)});
  due.id_suffix = machine::occurrence_id("", due.occurrence.due_us);
  return at->second = std::move(due);
}

bool Occurrences::to_timer(const store::TimerKey& name, bool encrypts, store::TimerRow& row,
                           machine::TimerFireCommand::Timer& timer) {
  const crypto::Binding binding{crypto::Purpose::payload, name.tenant};
  const bool seals = encrypts || row.encrypted;
  if (seals && cipher_ == nullptr) return false;

  // A schedule outlives any key, and the time before its queue was encrypted.
  const bool is_stale =
      seals && (!row.encrypted || crypto::key_id_of(row.payload) != cipher_->current_key_id());
  std::optional<Bytes> plain =
      row.encrypted ? cipher_->decrypt(binding, row.payload) : std::move(row.payload);
  const std::optional<Due>& due = due_of(std::move(row.recurrence).value(), row.deliver_at);
  if (!plain || !due) return false;
  if (std::exchange(row.raw, false)) plain = raw_message(*plain);

  timer.occurrence_at = due->occurrence.due_us;
  timer.next_at = due->occurrence.next_us;
  if (is_stale) timer.sealed_payload = cipher_->encrypt(binding, *plain);

  row.transaction_id = name.timer + due->id_suffix;
  row.payload = with_headers(*plain, due->headers);
  row.encrypted = seals;
  if (seals) row.payload = cipher_->encrypt(binding, row.payload);
  return true;
}

}  // namespace queen::broker
