// Encodes and decodes single effects (docs/formats/entry.md). effects.cc combines them into entries.
#pragma once

#include <cstdint>
#include <optional>

#include "base/bytes.h"
#include "machine/model/effects.h"

namespace queen::machine::detail {

enum class PayloadLength : bool { omitted, written };

// Appends the effect's kind, version, length and body to `out`.
void append_effect(Bytes& out, const Effect& effect, PayloadLength length);

// Returns the catalogue that introduced this kind and version, or nullopt if this build does not support it.
std::optional<std::uint32_t> catalogue_of(std::uint16_t kind, std::uint16_t version);
std::uint32_t catalogue_of(const Effect& effect);
// Returns the on-disk id of the effect's kind.
std::uint16_t kind_of(const Effect& effect);
// Returns the lowest version of its kind that can represent the effect.
std::uint16_t version_of(const Effect& effect);

// Decodes the body of a supported kind and version. The caller must check reader.done() afterwards.
Effect take_effect(ByteReader& reader, std::uint16_t kind, std::uint16_t version);
Uuid take_uuid(ByteReader& reader);
Pid take_pid(ByteReader& reader);

// Returns whether an encoded entry states that it has commands. Takes constant time and verifies nothing.
bool declares_commands(BytesView entry);

inline constexpr std::uint16_t kKindAppend = 7;
// The catalogue that introduced recorded outcomes.
inline constexpr std::uint32_t kRecordedOutcomeCatalogue = 7;
// A recorded outcome is preceded by its session and sequence number.
inline constexpr std::size_t kRecordedOutcomeHeadBytes = 8 + 8;

}  // namespace queen::machine::detail
