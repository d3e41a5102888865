#include "replica/raft/state_files.h"

#include <fmt/format.h>

#include <array>
#include <charconv>

#include "base/hash.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::replica {
namespace {

constexpr std::uint64_t kStateFileBytesMax = 4096;

template <std::size_t N>
struct StateFormat {
  std::uint64_t version;
  std::array<std::string_view, N> names;
};
constexpr StateFormat<5> kStateFormat{1, {"node", "directory", "term", "vote", "membershipCommit"}};
// The format of state.json while the node may lack entries that it had acknowledged, because a damaged log
// was truncated. It adds two fields to kStateFormat, which is used at all other times.
constexpr StateFormat<7> kDoubtFormat{
    2, {"node", "directory", "term", "vote", "membershipCommit", "doubtTerm", "doubtSynced"}};
constexpr StateFormat<1> kPurgedFormat{1, {"purged"}};

template <std::size_t N>
std::string encode_numbers(const StateFormat<N>& format, const std::array<std::uint64_t, N>& values) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("version").number(format.version);
  for (std::size_t i = 0; i < N; ++i) out.name(format.names[i]).number(values[i]);
  const std::string checksum = fmt::format("{:016x}", xxh3_64(text));
  out.name("checksum").text(checksum).close('}');
  return text + "\n";
}

// Parses the numbers of a JSON state file. Returns nullopt unless encoding them again gives the same text,
// which verifies the version and the checksum.
template <std::size_t N>
std::optional<std::array<std::uint64_t, N>> decode_numbers(const StateFormat<N>& format,
                                                           std::string_view text) {
  JsonValue document;
  if (!JsonScanner(text).value(document)) return std::nullopt;
  const auto fields = JsonFields::of(document);
  if (!fields) return std::nullopt;
  std::array<std::uint64_t, N> values{};
  for (std::size_t i = 0; i < N; ++i)
    if (const JsonValue* value = fields->find(format.names[i]))
      std::from_chars(value->text.data(), value->text.data() + value->text.size(), values[i]);
  if (encode_numbers(format, values) != text) return std::nullopt;
  return values;
}

template <std::size_t N>
Result<std::optional<std::array<std::uint64_t, N>>> load_numbers(disk::Disk& disk, const std::string& path,
                                                                 const StateFormat<N>& format) {
  const auto text = disk::read_file(disk, path, kStateFileBytesMax);
  if (!text && text.error().code == Errc::not_found) return std::nullopt;
  if (!text && text.error().code != Errc::invalid) return text.error();
  if (auto values = text ? decode_numbers(format, *text) : std::nullopt) return values;
  return Error{Errc::corrupt, fmt::format("{} is damaged or was written by a newer build", path)};
}

}  // namespace

Result<std::optional<SavedState>> load_state(disk::Disk& disk, const std::string& directory) {
  const std::string path = directory + "/raft/state.json";
  if (const auto loaded = load_numbers(disk, path, kStateFormat);
      loaded || loaded.error().code != Errc::corrupt) {
    if (!loaded) return loaded.error();
    if (!*loaded) return std::nullopt;
    const auto& [node, directory_id, term, vote, membership_commit] = **loaded;
    return SavedState{{node}, directory_id, {term, {vote}, {membership_commit}}};
  }

  const auto loaded = load_numbers(disk, path, kDoubtFormat);
  if (!loaded) return loaded.error();
  if (!*loaded) return std::nullopt;
  const auto& [node, directory_id, term, vote, membership_commit, doubt_term, synced] = **loaded;
  return SavedState{{node}, directory_id, {term, {vote}, {membership_commit}, {doubt_term, {synced}}}};
}

Status save_state(disk::Disk& disk, const std::string& directory, const SavedState& state) {
  const auto& [term, vote, membership_commit, doubt] = state.hard;
  return disk::replace_file(
      disk, directory + "/raft/state.json",
      doubt.term == 0
          ? encode_numbers(kStateFormat,
                           {state.node.value, state.directory_id, term, vote.value, membership_commit.value})
          : encode_numbers(kDoubtFormat, {state.node.value, state.directory_id, term, vote.value,
                                          membership_commit.value, doubt.term, doubt.synced.value}));
}

Result<EntryIndex> load_purged(disk::Disk& disk, const std::string& directory) {
  const auto loaded = load_numbers(disk, directory + "/raft/purged.json", kPurgedFormat);
  if (!loaded) return loaded.error();
  return EntryIndex{*loaded ? (**loaded)[0] : 0};
}

Status save_purged(disk::Disk& disk, const std::string& directory, EntryIndex index) {
  return disk::replace_file(disk, directory + "/raft/purged.json",
                            encode_numbers(kPurgedFormat, {index.value}));
}

}  // namespace queen::replica
