#include "replica/raft/apply_skip.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "base/hash.h"
#include "machine/model/control_entry.h"
#include "replica/raft/log/entries.h"
#include "replica/raft/peers/peer_message.h"

namespace queen::replica {
namespace {

constexpr char kSkipJournalVersion = 1;
constexpr std::uint64_t kSkipJournalBytesMax = 1ULL << 30;
constexpr std::uint64_t kSkipReadBytes = 4ULL << 20;

// The new end of the log after an operator has asked to skip entries. The entries are consecutive, and the
// first is the placeholder (skip marker) of a skipped entry.
using LogSuffix = std::vector<EntryPtr>;

Error skip_refused(EntryIndex index, std::string_view why) {
  return {Errc::invalid, fmt::format("QUEEN_RAFT_APPLY_SKIP: entry {} {}", index.value, why)};
}

EntryIndex checkpoint_of(const qlog::RecoveryReport& report) {
  return EntryIndex{report.last_index - report.entries_to_replay};
}

// Encodes the entries that will replace the end of the log, for a journal file from which the replacement can
// be finished after a crash. The format is that of a Raft append message, whose decoder checks that the
// entries are safe to write.
Bytes encode_skip_journal(const LogSuffix& suffix) {
  RaftMessage append;
  append.kind = RaftMessage::Kind::append;
  append.term = suffix.back()->term;
  append.index = suffix.front()->index.value - 1;
  append.entries = suffix;
  Bytes out = kSkipJournalVersion + encode_peer_message({.body = std::move(append)});
  append_le(out, xxh3_64(out));
  return out;
}

// Returns the log entries that encode_skip_journal() saved, or none if the bytes are damaged.
LogSuffix decode_skip_journal(BytesView bytes) {
  if (bytes.size() <= sizeof(std::uint64_t) || bytes.front() != kSkipJournalVersion) return {};
  ByteReader reader(bytes);
  const BytesView covered = reader.take(bytes.size() - sizeof(std::uint64_t));
  if (reader.le<std::uint64_t>() != xxh3_64(covered)) return {};
  auto message = decode_peer_message(std::make_shared<const Bytes>(covered.substr(1)));
  auto* append = message ? std::get_if<RaftMessage>(&message->body) : nullptr;
  return append != nullptr ? std::move(append->entries) : LogSuffix{};
}

// Returns the entries that an interrupted rewrite of the log had saved in its journal file, or none if there
// is no such file.
Result<LogSuffix> load_skip_journal(const RaftDirectory& directory, const qlog::RecoveryReport& report) {
  // Sync the directory, because a killed process may have created or removed the journal file without doing
  // so. A power loss must not undo that change after this process has acted on it.
  if (auto synced = directory.disk.sync_dir(directory.path + "/raft"); !synced)
    return std::move(synced).error();

  const std::string path = skip_journal_path(directory.path);
  const auto bytes = disk::read_file(directory.disk, path, kSkipJournalBytesMax);
  if (!bytes && bytes.error().code == Errc::not_found) return LogSuffix{};
  if (!bytes && bytes.error().code != Errc::invalid) return bytes.error();

  LogSuffix suffix = bytes ? decode_skip_journal(*bytes) : LogSuffix{};
  const bool fits_log = !suffix.empty() && suffix.front()->index > checkpoint_of(report) &&
                        suffix.front()->index.value <= report.last_index + 1 &&
                        suffix.back()->index.value >= report.last_index;
  if (fits_log) return suffix;
  return Error{Errc::corrupt, fmt::format("{} is damaged or does not match the log", path)};
}

// Every log record ends with a stamp: the previous entry's term and the cluster's secret. Updates `stamp` for
// the entry that follows `entry`, whose term is `term` and which may set a new secret.
void pass_entry(qlog::Stamp& stamp, std::uint64_t term, BytesView entry) {
  stamp.previous_term = term;
  if (const auto bytes = machine::membership_in(entry))
    stamp.marker = decode_membership(*bytes).value_or(Membership{}).marker;
}

// Replaces the end of the log by `suffix`. It can be repeated after a crash at any step, because the journal
// file with a copy of `suffix` is removed last.
Status rewrite_suffix(const RaftDirectory& directory, const LogSuffix& suffix, const store::View& store,
                      qlog::QueueLogs& logs) {
  qlog::Stamp stamp{applied_term_at(store, checkpoint_of(logs.recovery())),
                    checkpoint_membership(store).marker};
  auto replayed = logs.replay([&](const qlog::RecoveredEntry& kept) {
    if (kept.index < suffix.front()->index) pass_entry(stamp, kept.term, kept.entry);
    return Status();
  });
  if (!replayed) return replayed;

  if (auto truncated = logs.truncate(suffix.front()->index); !truncated) return truncated;
  std::vector<qlog::EntryToWrite> group;
  for (const EntryPtr& entry : suffix) {
    group.push_back(entry->to_write(stamp));
    pass_entry(stamp, entry->term, entry->entry);
  }
  const auto written = logs.write_group(group);
  if (!written) return written.error();
  if (auto synced = logs.sync(*written); !synced) return synced;

  if (auto removed = directory.disk.remove_file(skip_journal_path(directory.path)); !removed) return removed;
  return directory.disk.sync_dir(directory.path + "/raft");
}

// Decodes an entry that the operator wants to skip, and refuses the skip if decoding fails. Skipping is safe
// only if no node has applied the entry. Applying is deterministic, so it fails on all nodes alike, but
// decoding may fail on this node alone, for example if it runs an older release.
Result<machine::Entry> decode_to_skip(const qlog::StoredEntry& entry) {
  auto decoded = machine::decode_entry(entry.entry);
  if (decoded) return decoded;
  return skip_refused(entry.index,
                      fmt::format("cannot be decoded on this node ({}), but other nodes may have "
                                  "applied it: upgrade or replace this node",
                                  decoded.error().what));
}

// Checks that the log entry that the operator named in `skip` may be skipped. Returns its term, or 0 if this
// node has not received it.
Result<std::uint64_t> check_skip(RaftDirectory& directory, const EntryToSkip& skip, const store::View& store,
                                 qlog::QueueLogs& logs) {
  if (skip.index <= checkpoint_of(logs.recovery())) {
    for (const machine::SkippedEntry& skipped : machine::applied_skips(store))
      if (skipped.index == skip.index) return skipped.term;
    return skip_refused(skip.index, "has been applied on this node; replace the nodes on which it fails");
  }
  if (skip.index.value > logs.recovery().last_index) {
    directory.log.warn("apply_skip_not_in_log", {{"index", skip.index.value},
                                                 {"reason", "this node takes the entry from the leader"}});
    return std::uint64_t{0};
  }

  const auto read = logs.read_entries(skip.index, skip.index, kSkipReadBytes);
  if (!read) return read.error();
  const auto entry = decode_to_skip(read->front());
  if (!entry) return entry.error();

  if (machine::is_skip_marker(*entry)) return read->front().term;
  if (entry->commands.empty()) return skip_refused(skip.index, "is a blank or membership entry");
  if (const std::string digest = machine::entry_digest(*entry); !skip.digest.empty() && digest != skip.digest)
    return skip_refused(skip.index,
                        fmt::format("has the digest {} on this node, not {}; if the value is right, "
                                    "start this node without it once the others are healthy",
                                    digest, skip.digest));
  return read->front().term;
}

// For each Raft term, the first log entry that the operator has asked to skip.
using SkipsByTerm = std::map<std::uint64_t, EntryIndex>;

// Returns the placeholder (skip marker) that replaces `entry`, or null if the entry is kept. The entries with
// commands that follow a skipped entry in its term are replaced too, because the leader built them on its
// effects. None of them was acknowledged, because the leader stopped at the skipped entry.
Result<EntryPtr> marker_for(RaftDirectory& directory, const qlog::StoredEntry& entry,
                            const SkipsByTerm& skips) {
  const auto first = skips.find(entry.term);
  if (first == skips.end() || entry.index < first->second) return EntryPtr();
  const auto decoded = decode_to_skip(entry);
  if (!decoded) return decoded.error();
  if (decoded->commands.empty()) return EntryPtr();

  directory.log.warn("apply_skip", {{"index", entry.index.value},
                                    {"term", entry.term},
                                    {"digest", machine::entry_digest(*decoded)},
                                    {"commands", decoded->commands.size()}});
  return make_skip_marker(entry, *decoded);
}

Error suffix_too_large(const LogSuffix& suffix) {
  return skip_refused(
      suffix.front()->index,
      fmt::format("is followed by more than {} bytes of entries: replace this node", kSkipJournalBytesMax));
}

// Returns the log from the first entry to skip on, with each skipped entry replaced by a placeholder. The
// result is empty if there is nothing to replace.
Result<LogSuffix> skipped_suffix(RaftDirectory& directory, const SkipsByTerm& skips, qlog::QueueLogs& logs) {
  LogSuffix suffix;
  std::uint64_t bytes = 0;
  const EntryIndex last{logs.recovery().last_index};
  EntryIndex next = std::max(skips.begin()->second, EntryIndex{checkpoint_of(logs.recovery()).value + 1});

  while (next <= last) {
    auto read = logs.read_entries(next, last, kSkipReadBytes);
    if (!read) return std::move(read).error();
    next.value += read->size();
    for (qlog::StoredEntry& stored : *read) {
      auto entry = marker_for(directory, stored, skips);
      if (entry && !*entry && !suffix.empty()) entry = entry_from(std::move(stored));
      if (!entry) return std::move(entry).error();
      if (*entry) bytes += suffix.emplace_back(std::move(*entry))->bytes;
    }
    if (bytes > kSkipJournalBytesMax) return suffix_too_large(suffix);
  }
  return suffix;
}

// Prepares to replace the log entries that the operator has asked to skip (QUEEN_RAFT_APPLY_SKIP) with
// placeholders. Returns the new log from the first placeholder on, after saving it in a journal file in case
// of a crash. The result is empty if there is nothing to replace.
Result<LogSuffix> begin_skip(RaftDirectory& directory, const store::View& store, qlog::QueueLogs& logs) {
  SkipsByTerm skips;
  for (const EntryToSkip& skip : directory.settings.apply_skip) {
    const auto term = check_skip(directory, skip, store, logs);
    if (!term) return term.error();
    if (*term == 0) continue;
    EntryIndex& first = skips.try_emplace(*term, skip.index).first->second;
    first = std::min(first, skip.index);
  }
  if (skips.empty()) return LogSuffix{};

  auto suffix = skipped_suffix(directory, skips, logs);
  if (!suffix || suffix->empty()) return suffix;

  const Bytes journal = encode_skip_journal(*suffix);
  if (journal.size() > kSkipJournalBytesMax) return suffix_too_large(*suffix);
  if (auto saved = disk::replace_file(directory.disk, skip_journal_path(directory.path), journal); !saved)
    return std::move(saved).error();
  return suffix;
}

}  // namespace

Result<LogRewritten> skip_entries(RaftDirectory directory, const store::View& store, qlog::QueueLogs& logs) {
  auto suffix = load_skip_journal(directory, logs.recovery());
  if (suffix && suffix->empty()) suffix = begin_skip(directory, store, logs);
  if (!suffix) return std::move(suffix).error();
  if (suffix->empty()) return LogRewritten::no;
  if (auto rewritten = rewrite_suffix(directory, *suffix, store, logs); !rewritten)
    return std::move(rewritten).error();
  return LogRewritten::yes;
}

std::string skip_journal_path(const std::string& directory) {
  return directory + "/raft/apply_skip.journal";
}

}  // namespace queen::replica
