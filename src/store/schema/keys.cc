#include "store/schema/keys.h"

#include "base/strings.h"

namespace queen::store {
namespace {

Bytes numbered(std::string_view prefix, std::uint64_t number) {
  Bytes out(prefix);
  out += std::to_string(number);
  return out;
}

}  // namespace

Bytes meta_apply_skipped(EntryIndex index) {
  return numbered(kMetaApplySkippedPrefix, index.value);
}
Bytes meta_qlog_tail(LogId log) {
  return numbered(kMetaQlogTailPrefix, log.value);
}
Bytes meta_qlog_files(LogId log) {
  return numbered(kMetaQlogFilesPrefix, log.value);
}
Bytes meta_rows(Keyspace keyspace) {
  Bytes out(kMetaRowsPrefix);
  out += name_of(keyspace);
  return out;
}

std::optional<LogId> meta_log_id(std::string_view prefix, BytesView key) {
  if (!key.starts_with(prefix)) return std::nullopt;
  const BytesView digits = key.substr(prefix.size());
  const std::uint64_t value = to_number<std::uint64_t>(digits).value_or(0);
  // This also rejects leading zeros, which would allow two rows for one log.
  if (std::to_string(value) != digits) return std::nullopt;
  return LogId{value};
}

template <>
std::optional<CounterKey> parse_key<CounterKey>(BytesView bytes) {
  constexpr std::array kNamesOfScope{0, 2, 1, 3};
  KeyReader reader(bytes);
  CounterKey out;
  reader.read(out.scope);
  if (out.scope == CounterScope::partition) reader.u64();
  for (int i = 0; i < kNamesOfScope[static_cast<std::size_t>(out.scope)]; ++i) reader.skip_name();
  reader.read(out.counter);
  if (!reader.done()) return std::nullopt;
  out.id = bytes.substr(sizeof out.scope, bytes.size() - sizeof out.scope - sizeof out.counter);
  return out;
}

}  // namespace queen::store
