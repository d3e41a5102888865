#include "store/schema/keys.h"

#include "base/strings.h"

namespace queen::store {

Bytes meta_apply_skipped(EntryIndex index) {
  return Bytes(kMetaApplySkippedPrefix) + std::to_string(index.value);
}
Bytes meta_qlog_tail(LogId log) {
  return Bytes(kMetaQlogTailPrefix) + std::to_string(log.value);
}
Bytes meta_qlog_files(LogId log) {
  return Bytes(kMetaQlogFilesPrefix) + std::to_string(log.value);
}
Bytes meta_rows(Keyspace keyspace) {
  return Bytes(kMetaRowsPrefix).append(name_of(keyspace));
}

std::optional<LogId> meta_log_id(std::string_view prefix, BytesView key) {
  if (!key.starts_with(prefix)) return std::nullopt;
  const BytesView digits = key.substr(prefix.size());
  const std::uint64_t value = to_number<std::uint64_t>(digits).value_or(0);
  // Accept only the canonical decimal form of the log id. Leading zeros would allow two rows for one log.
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
