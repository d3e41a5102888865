// Encodes and decodes log entries (docs/formats/entry.md). The entry digest uses the same encoding without
// the payload lengths.
#include "machine/model/effects.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/hash.h"
#include "machine/model/effect_codec.h"

namespace queen::machine {
namespace {

using namespace detail;

constexpr std::uint16_t kFormat = 1;
constexpr std::size_t kBodyBytesMax = 256ULL << 20;
constexpr std::size_t kFrameBytes = 4 + 8;
constexpr std::size_t kEncodedCommandBytes = 16 + 4 + 4 + 2 + 2 + 4;
constexpr std::size_t kEffectHeadBytes = 2 + 2 + 4;
constexpr std::size_t kCommandCountAt = kFrameBytes + 2 + 4 + 8 + 8 + 8;
constexpr std::uint16_t kOutcomeNone = 0, kOutcomeRecorded = 1;
constexpr std::uint16_t kOutcomeRecordedVersion = 1;

Error corrupt_entry(std::string_view what) {
  return {Errc::corrupt, fmt::format("entry: {}", what)};
}

// Returns the lowest catalogue version that includes every effect and outcome of the entry.
std::uint32_t catalogue_of(const Entry& entry) {
  std::uint32_t catalogue = 1;
  for (const Effect& effect : entry.effects) catalogue = std::max(catalogue, detail::catalogue_of(effect));
  for (const EntryCommand& command : entry.commands)
    if (command.recorded) catalogue = std::max(catalogue, kRecordedOutcomeCatalogue);
  return catalogue;
}

std::size_t expected_bytes(const Entry& entry) {
  std::size_t bytes = 64 + entry.commands.size() * kEncodedCommandBytes + entry.effects.size() * 192;
  for (const Effect& effect : entry.effects)
    if (const auto* append = std::get_if<Append>(&effect)) bytes += append->hashes.size();
  for (const EntryCommand& command : entry.commands)
    if (command.recorded) bytes += kRecordedOutcomeHeadBytes + command.recorded->outcome.size();
  return bytes;
}

void append_outcome(Bytes& out, const std::optional<RecordedOutcome>& recorded) {
  if (!recorded) {
    out.append(2 + 2 + 4, '\0');  // tag none, version 0, no bytes
    return;
  }
  append_le(out, kOutcomeRecorded);
  append_le(out, kOutcomeRecordedVersion);
  append_le(out, static_cast<std::uint32_t>(kRecordedOutcomeHeadBytes + recorded->outcome.size()));
  append_le(out, recorded->session);
  append_le(out, recorded->sequence);
  out.append(recorded->outcome);
}

void append_body(Bytes& out, const Entry& entry, PayloadLength length) {
  append_le(out, kFormat);
  append_le(out, catalogue_of(entry));
  append_le(out, entry.now_us);
  append_le(out, entry.pid_base);
  append_le(out, entry.kv_version_base);
  append_le(out, static_cast<std::uint32_t>(entry.commands.size()));
  for (const EntryCommand& command : entry.commands) {
    out.append(command.request_id.view());
    append_le(out, command.first_effect);
    append_le(out, command.effect_count);
    append_outcome(out, command.recorded);
  }
  append_le(out, static_cast<std::uint32_t>(entry.effects.size()));
  for (const Effect& effect : entry.effects) append_effect(out, effect, length);
}

struct EffectBytes {
  std::uint16_t kind = 0, version = 0;
  BytesView body;
};

// Reads one effect without decoding its body. Fails like decode_entry().
Result<EffectBytes> take_effect_bytes(ByteReader& reader, std::uint32_t catalogue) {
  EffectBytes effect;
  effect.kind = reader.le<std::uint16_t>();
  effect.version = reader.le<std::uint16_t>();
  effect.body = reader.sized32();
  if (!reader.ok()) return corrupt_entry("an effect is truncated");
  const auto needed = detail::catalogue_of(effect.kind, effect.version);
  if (!needed)
    return Error{Errc::invalid, fmt::format("entry: effect kind {} version {} is not supported by this build",
                                            effect.kind, effect.version)};
  if (*needed > catalogue) return corrupt_entry("the catalogue version is too low for the effects");
  return effect;
}

// Verifies the length and checksum, and returns the body.
Result<BytesView> body_of(BytesView bytes) {
  ByteReader reader(bytes);
  const auto length = reader.le<std::uint32_t>();
  const auto check = reader.le<std::uint64_t>();
  const BytesView body = reader.take(length);
  if (!reader.done() || length > kBodyBytesMax) return corrupt_entry("invalid frame length");
  if (xxh3_64(body) != check) return corrupt_entry("the checksum does not match");
  return body;
}

// Reads the outcome slot of a command. Returns its bytes, which are empty if no outcome was recorded.
Result<BytesView> take_outcome_bytes(ByteReader& reader, std::uint32_t catalogue) {
  const auto tag = reader.le<std::uint16_t>();
  const auto version = reader.le<std::uint16_t>();
  const BytesView bytes = reader.sized32();
  if (!reader.ok()) return corrupt_entry("a command is truncated");
  if (tag == kOutcomeNone) {
    if (version == 0 && bytes.empty()) return bytes;
    return corrupt_entry("an empty outcome has a nonzero version or length");
  }
  if (tag != kOutcomeRecorded || version != kOutcomeRecordedVersion)
    return Error{Errc::invalid, fmt::format("entry: outcome tag {} version {} is not supported by this build",
                                            tag, version)};
  if (catalogue < kRecordedOutcomeCatalogue)
    return corrupt_entry("the catalogue version is too low for a recorded outcome");
  if (bytes.size() < kRecordedOutcomeHeadBytes) return corrupt_entry("a recorded outcome is truncated");
  return bytes;
}

enum class Commands : bool { skipped, kept };

Status take_commands(ByteReader& reader, std::uint32_t catalogue, Commands commands, Entry& entry) {
  const auto count = reader.le<std::uint32_t>();
  if (count > reader.left() / kEncodedCommandBytes)
    return corrupt_entry("the command count exceeds the entry size");
  if (commands == Commands::kept) entry.commands.reserve(count);
  for (std::uint32_t i = 0; i < count; ++i) {
    EntryCommand command{take_uuid(reader), reader.le<std::uint32_t>(), reader.le<std::uint32_t>()};
    const auto outcome = take_outcome_bytes(reader, catalogue);
    if (!outcome) return outcome.error();
    if (commands == Commands::skipped) continue;
    ByteReader fields(*outcome);
    if (!outcome->empty())
      command.recorded =
          RecordedOutcome{fields.le<std::uint64_t>(), fields.le<std::uint64_t>(), Bytes(fields.rest())};
    entry.commands.push_back(std::move(command));
  }
  return {};
}

struct Head {
  std::uint32_t catalogue = 0;
  std::uint32_t effects = 0;  // number of effects that follow
};
// Reads everything before the effects; leaves the reader at the first effect.
Result<Head> take_head(ByteReader& reader, Commands commands, Entry& entry) {
  const auto format = reader.le<std::uint16_t>();
  if (reader.ok() && format != kFormat)
    return Error{Errc::invalid, fmt::format("entry: format {} is not supported by this build", format)};
  const auto kinds = reader.le<std::uint32_t>();
  if (reader.ok() && kinds > kKindsVersion)
    return Error{Errc::invalid, fmt::format("entry: catalogue {} is not supported by this build (maximum {})",
                                            kinds, kKindsVersion)};
  if (kinds == 0) return corrupt_entry("the catalogue version is too low for the effects");
  entry.now_us = reader.le<std::int64_t>();
  entry.pid_base = reader.le<std::uint64_t>();
  entry.kv_version_base = reader.le<std::uint64_t>();
  if (Status status = take_commands(reader, kinds, commands, entry); !status) return status.error();
  const auto effects = reader.le<std::uint32_t>();
  if (!reader.ok() || effects > reader.left() / kEffectHeadBytes)
    return corrupt_entry("the effect count exceeds the entry size");
  return Head{kinds, effects};
}

}  // namespace

bool detail::declares_commands(BytesView entry) {
  ByteReader reader(entry);
  reader.take(kCommandCountAt);
  return reader.le<std::uint32_t>() != 0;
}

Bytes encode_entry(const Entry& entry) {
  Bytes out;
  out.reserve(expected_bytes(entry));
  out.resize(kFrameBytes);
  append_body(out, entry, PayloadLength::written);
  const BytesView body = BytesView(out).substr(kFrameBytes);
  store_le(out.data(), static_cast<std::uint32_t>(body.size()));
  store_le(out.data() + 4, xxh3_64(body));
  return out;
}

Result<Entry> decode_entry(BytesView bytes) {
  const auto body = body_of(bytes);
  if (!body) return body.error();
  ByteReader reader(*body);
  Entry entry;
  const auto head = take_head(reader, Commands::kept, entry);
  if (!head) return head.error();
  // Do not reserve from the untrusted count: an effect is far larger in memory than its smallest encoding.
  for (std::uint32_t i = 0; i < head->effects; ++i) {
    const auto effect = take_effect_bytes(reader, head->catalogue);
    if (!effect) return effect.error();
    ByteReader fields(effect->body);
    entry.effects.push_back(take_effect(fields, effect->kind, effect->version));
    if (!fields.done())
      return corrupt_entry(fmt::format("effect {} of kind {} does not decode", i, effect->kind));
  }
  if (!reader.done()) return corrupt_entry("unexpected trailing bytes");
  return entry;
}

Result<std::vector<AppendRef>> appends_of(BytesView bytes) {
  const auto body = body_of(bytes);
  if (!body) return body.error();
  ByteReader reader(*body);
  Entry before;
  const auto head = take_head(reader, Commands::skipped, before);
  if (!head) return head.error();
  std::vector<AppendRef> out;
  for (std::uint32_t i = 0; i < head->effects; ++i) {
    const auto effect = take_effect_bytes(reader, head->catalogue);
    if (!effect) return effect.error();
    if (effect->kind != kKindAppend) continue;
    ByteReader fields(effect->body);
    AppendRef ref;
    ref.pid = take_pid(fields);
    fields.le<std::uint16_t>();
    ref.base_offset = fields.le<std::uint64_t>();
    if (!fields.ok())
      return corrupt_entry(fmt::format("effect {} of kind {} does not decode", i, effect->kind));
    out.push_back(ref);
  }
  if (!reader.done()) return corrupt_entry("unexpected trailing bytes");
  return out;
}

std::string entry_digest(const Entry& entry) {
  Bytes body;
  body.reserve(expected_bytes(entry));
  append_body(body, entry, PayloadLength::omitted);
  return fmt::format("{:016x}", xxh3_64(body));
}

}  // namespace queen::machine
