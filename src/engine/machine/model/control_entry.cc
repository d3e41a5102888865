#include "machine/model/control_entry.h"

#include <algorithm>

#include "machine/model/effects.h"
#include "store/schema/keys.h"
#include "store/schema/rows.h"
#include "store/schema/tables.h"

namespace queen::machine {

Bytes encode_blank_entry() {
  return encode_entry(Entry{});
}

Bytes encode_membership_entry(BytesView membership, std::uint32_t data_version) {
  Entry entry;
  entry.effects.emplace_back(MembershipSet{Bytes(membership), data_version});
  return encode_entry(entry);
}

std::optional<Bytes> membership_in(BytesView entry) {
  if (declares_commands(entry)) return std::nullopt;
  auto decoded = decode_entry(entry);
  if (!decoded || decoded->effects.empty() || !validate_entry(*decoded)) return std::nullopt;
  return std::get<MembershipSet>(std::move(decoded->effects.front())).membership;
}

// Encodes the placeholder for a log entry that is skipped instead of applied. It must use up as many
// partition ids and KV versions as the entry would have. Its `pid_base` and `kv_version_base` therefore hold
// those counts (the second plus 1), and not the entry's first id and version, which may be the very values
// that are wrong.
Bytes encode_skip_marker(const Entry& skipped) {
  Entry marker{.now_us = skipped.now_us, .pid_base = 0, .kv_version_base = 1, .commands = {}, .effects = {}};
  for (const Effect& effect : skipped.effects) {
    if (allocated_pid(effect)) ++marker.pid_base;
    if (std::holds_alternative<KvPut>(effect)) ++marker.kv_version_base;
  }
  return encode_entry(marker);
}

bool is_skip_marker(const Entry& entry) {
  return entry.commands.empty() && entry.effects.empty() && entry.kv_version_base > 0;
}

std::vector<SkippedEntry> applied_skips(const store::View& view) {
  std::vector<SkippedEntry> skips;
  view.scan(store::Keyspace::meta, store::kMetaApplySkippedPrefix, {}, [&](BytesView key, BytesView value) {
    const auto index = store::meta_log_id(store::kMetaApplySkippedPrefix, key);
    const auto term = store::decode_meta_u64(value);
    if (index && term) skips.push_back({EntryIndex{index->value}, *term});
    return true;
  });
  std::ranges::sort(skips, {}, &SkippedEntry::index);
  return skips;
}

std::optional<Bytes> applied_membership(const store::View& view) {
  return view.get(store::Keyspace::meta, store::kMetaMembership);
}

Result<std::vector<TermStart>> applied_terms(const store::View& view) {
  std::vector<TermStart> starts;
  const auto row = view.get(store::Keyspace::meta, store::kMetaTermStarts);
  if (!row) return starts;
  if (Status valid = store::check_row(store::Keyspace::meta, store::kMetaTermStarts, *row); !valid)
    return std::move(valid).error();
  const std::vector<std::uint64_t> numbers = *store::decode_meta_u64_list(*row);
  for (std::size_t i = 0; i < numbers.size(); i += 2)
    starts.push_back({EntryIndex{numbers[i]}, numbers[i + 1]});
  return starts;
}

}  // namespace queen::machine
