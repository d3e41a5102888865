// The on-disk id, versions and catalogue of each kind of effect (docs/formats/entry.md).
#include <algorithm>
#include <array>

#include "machine/model/effect_codec.h"

namespace queen::machine::detail {
namespace {

// The on-disk id and supported versions of an effect. Ids never change. kKinds lists them in the order of the
// alternatives of `Effect`. Cursor, queue and dead-letter effects take their version from their row.
struct Kind {
  std::uint16_t kind = 0;
  std::uint16_t versions_from = 1, versions_to = 1;
  std::uint32_t catalogue = 1;
  std::array<std::uint32_t, 6> later = {};  // by version: the catalogue that added it, if not `catalogue`

  std::uint32_t catalogue_of(std::uint16_t version) const { return std::max(catalogue, later.at(version)); }
};
constexpr std::array<Kind, 31> kKinds = {{{0},
                                          {1, 1, 3, 1, {0, 0, 3, 5}},
                                          {2, 1, 1, 2},
                                          {3},
                                          {4, 1, 1, 2},
                                          {5},
                                          {6, 1, 1, 2},
                                          {kKindAppend},
                                          {8, 1, 5, 1, {0, 0, 0, 0, 3, 5}},
                                          {9, 1, 1, 2},
                                          {10, 1, 2, 1, {0, 0, kDeadLetterInLogVersion}},
                                          {11, 1, 1, 2},
                                          {12, 2, 2, 2},
                                          {13},
                                          {14},
                                          {27, 1, 1, 2},
                                          {28, 1, 1, 2},
                                          {21, 1, 1, 3},
                                          {22, 1, 1, 3},
                                          {15, 1, 1, 4},
                                          {16, 1, 1, 4},
                                          {17, 1, 1, 4},
                                          {18, 1, 1, 4},
                                          {19, 1, 1, 4},
                                          {20, 1, 1, 4},
                                          {23, 1, 1, 4},
                                          {24, 1, 1, 4},
                                          {25, 1, 1, 4},
                                          {26, 1, 1, 4},
                                          {29, 1, 1, 7},
                                          {32, 1, 1, 8}}};
static_assert(kKinds.size() == std::variant_size_v<Effect>);

}  // namespace

std::uint16_t version_of(const Effect& effect) {
  if (const auto* cursor = std::get_if<CursorSet>(&effect)) return cursor->row.version();
  if (const auto* queue = std::get_if<QueueUpsert>(&effect)) return queue->row.version();
  if (const auto* dead_letter = std::get_if<DlqInsert>(&effect)) return dead_letter->row.version();
  return kKinds[effect.index()].versions_from;
}

std::optional<std::uint32_t> catalogue_of(std::uint16_t kind, std::uint16_t version) {
  for (const Kind& known : kKinds)
    if (known.kind == kind && version >= known.versions_from && version <= known.versions_to)
      return known.catalogue_of(version);
  return std::nullopt;
}
std::uint16_t kind_of(const Effect& effect) {
  return kKinds[effect.index()].kind;
}

std::uint32_t catalogue_of(const Effect& effect) {
  // A lease on an empty batch has no new encoding, but older builds would report it as damage.
  const auto* cursor = std::get_if<CursorSet>(&effect);
  if (cursor != nullptr && cursor->row.batch_end == cursor->row.committed) return 6;
  return kKinds[effect.index()].catalogue_of(version_of(effect));
}

}  // namespace queen::machine::detail
