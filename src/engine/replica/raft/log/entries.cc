#include "replica/raft/log/entries.h"

#include <algorithm>

#include "machine/model/control_entry.h"

namespace queen::replica {
namespace {

std::shared_ptr<LogEntry> system_entry(EntryIndex index, std::uint64_t term, std::int64_t now_us,
                                       Bytes bytes) {
  auto entry = std::make_shared<LogEntry>();
  entry->index = index;
  entry->term = term;
  entry->now_us = now_us;
  entry->bytes = bytes.size();
  entry->entry = std::move(bytes);
  entry->touched = {kSystemLog};
  return entry;
}

}  // namespace

EntryPtr make_blank_entry(EntryIndex index, std::uint64_t term, std::int64_t now_us) {
  return system_entry(index, term, now_us, machine::encode_blank_entry());
}

EntryPtr make_membership_entry(const Membership& membership, std::uint64_t term, std::int64_t now_us) {
  auto entry =
      system_entry(membership.index, term, now_us,
                   machine::encode_membership_entry(encode_membership(membership), membership.data_version));
  entry->membership = membership;
  return entry;
}

EntryPtr make_skip_marker(const qlog::StoredEntry& skipped, const machine::Entry& decoded) {
  return system_entry(skipped.index, skipped.term, skipped.now_us, machine::encode_skip_marker(decoded));
}

bool is_writable(const LogEntry& entry) {
  const auto& touched = entry.touched;
  if (touched.empty() || std::ranges::adjacent_find(touched, std::greater_equal<>()) != touched.end())
    return false;
  const auto appends = machine::appends_of(entry.entry);
  const auto matches = [&](const machine::AppendRef& append, const qlog::MessageToWrite& message) {
    const AppendIds ids{message.hashes};
    return append.pid == message.pid && append.base_offset == message.base_offset && message.count > 0 &&
           message.base_offset <= std::uint64_t{INT64_MAX} - message.count && ids.has_count(message.count) &&
           !(ids.is_batch() && message.compressed) && std::ranges::binary_search(touched, message.log);
  };
  return appends && std::ranges::equal(*appends, entry.messages, matches);
}

Status describe(LogEntry& entry) {
  entry.bytes = entry.entry.size();
  for (const auto& message : entry.messages) entry.bytes += message.hashes.size() + message.payload.size();
  const auto bytes = machine::membership_in(entry.entry);
  if (!bytes) return {};
  auto membership = decode_membership(*bytes);
  if (!membership) return std::move(membership).error();
  if (membership->index != entry.index) return Error{Errc::corrupt, "the membership names another entry"};
  entry.membership = std::move(*membership);
  return {};
}

Result<EntryPtr> entry_from(qlog::StoredEntry stored) {
  auto entry = std::make_shared<LogEntry>();
  static_cast<qlog::StoredEntry&>(*entry) = std::move(stored);
  if (auto described = describe(*entry); !described) return std::move(described).error();
  return EntryPtr(std::move(entry));
}

}  // namespace queen::replica
