// Fuzzes the API's body parsers. Accepted bodies must be JSON, and accepted pushes must round-trip through
// log frames.
#include <cstdint>
#include <cstdlib>
#include <string_view>

#include "api/ephemeral/ephemeral.h"
#include "api/kv/kv.h"
#include "api/locks/locks.h"
#include "api/messages/ack.h"
#include "api/messages/changed.h"
#include "api/messages/fetch.h"
#include "api/messages/push.h"
#include "api/queues/configure.h"
#include "api/streams/streams.h"
#include "api/timers/timers.h"
#include "base/invariant.h"
#include "json/reader.h"
#include "qlog/format/record.h"

namespace {

void check_push(std::string_view body) {
  const auto parsed = queen::api::parse_push(body);
  if (!parsed) return;
  INVARIANT(queen::is_json(body), "a push that is not JSON was accepted");
  queen::SeededRandom random(1);
  queen::qlog::CompressorPool compressors;
  const auto prepared = queen::broker::encode_push(parsed->items, {0, random, compressors, 1, 96ULL << 20});
  std::size_t items = 0;
  for (const auto& batch : prepared.command.batches) {
    const auto frames = queen::qlog::decode_frames(batch.frames, static_cast<std::uint32_t>(batch.items()));
    INVARIANT(frames.has_value(), "frames of an accepted push do not decode");
    for (const auto& frame : *frames)
      INVARIANT(frame.null_payload || queen::is_json(frame.payload), "a payload is not JSON");
    items += batch.items();
  }
  INVARIANT(items == parsed->items.size(), "{} items became {}", parsed->items.size(), items);
}

const queen::api::TimerLimits kTimers{256, 7'776'000, 1 << 20, 4 << 20, nullptr};

// Tries the body on both the batch route and the single-key route.
bool accepts_kv(std::string_view body) {
  const auto batch = queen::api::read_kv_batch(body);
  const bool as_batch = batch && !queen::api::check_kv_limits(*batch, {}) &&
                        queen::api::parse_kv(*batch, queen::kDefaultTenant, {});
  const auto one = queen::api::read_kv_path({queen::machine::KvKind::put, "ns", "key"}, body);
  const bool as_one =
      one && !queen::api::check_kv_limits(*one, {}) && queen::api::parse_kv(*one, queen::kDefaultTenant, {});
  return as_batch || as_one;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view body(reinterpret_cast<const char*>(data), size);
  check_push(body);
  const bool json = queen::is_json(body);
  const bool accepted = queen::api::parse_ack(body).has_value() ||
                        queen::api::parse_configure(body, queen::kDefaultTenant).has_value() ||
                        queen::api::parse_fetch(body).has_value() ||
                        queen::api::parse_changed(body).has_value() || accepts_kv(body) ||
                        queen::api::parse_locks(body).has_value() ||
                        queen::api::parse_streams_query(body).has_value() ||
                        queen::api::parse_streams_state(body).has_value() ||
                        queen::api::parse_streams_cycle(body, queen::kDefaultTenant).has_value() ||
                        queen::api::parse_ephemeral_push(body).has_value() ||
                        queen::api::parse_ephemeral_acks(body).has_value() ||
                        queen::api::parse_ephemeral_configure(body).has_value() ||
                        queen::api::parse_timers(body, queen::kDefaultTenant, kTimers).has_value();
  INVARIANT(json || !accepted, "a body that is not JSON was accepted");
  return 0;
}
