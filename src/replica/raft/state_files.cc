#include "replica/raft/state_files.h"

#include <fmt/format.h>

#include <array>
#include <charconv>
#include <span>

#include "base/hash.h"
#include "json/reader.h"
#include "json/writer.h"

namespace queen::replica {
namespace {

constexpr std::uint64_t kStateFileVersion = 1;
constexpr std::uint64_t kStateFileBytesMax = 4096;

constexpr auto kStateFields =
    std::to_array<std::string_view>({"node", "directory", "term", "vote", "membershipCommit"});
constexpr auto kPurgedFields = std::to_array<std::string_view>({"purged"});

template <std::size_t N>
std::string encode_numbers(const std::array<std::string_view, N>& names,
                           const std::array<std::uint64_t, N>& values) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("version").number(kStateFileVersion);
  for (std::size_t i = 0; i < N; ++i) out.name(names[i]).number(values[i]);
  const std::string checksum = fmt::format("{:016x}", xxh3_64(text));
  out.name("checksum").text(checksum).close('}');
  return text + "\n";
}

// Encoding the values again verifies the version and the checksum.
template <std::size_t N>
std::optional<std::array<std::uint64_t, N>> decode_numbers(const std::array<std::string_view, N>& names,
                                                           std::string_view text) {
  JsonValue document;
  if (!JsonScanner(text).value(document)) return std::nullopt;
  const auto fields = JsonFields::of(document);
  if (!fields) return std::nullopt;
  std::array<std::uint64_t, N> values{};
  for (std::size_t i = 0; i < N; ++i)
    if (const JsonValue* value = fields->find(names[i]))
      std::from_chars(value->text.data(), value->text.data() + value->text.size(), values[i]);
  if (encode_numbers(names, values) != text) return std::nullopt;
  return values;
}

template <std::size_t N>
Result<std::optional<std::array<std::uint64_t, N>>> load_numbers(
    disk::Disk& disk, const std::string& path, const std::array<std::string_view, N>& names) {
  const auto text = disk::read_file(disk, path, kStateFileBytesMax);
  if (!text && text.error().code == Errc::not_found) return std::nullopt;
  if (!text && text.error().code != Errc::invalid) return text.error();
  if (auto values = text ? decode_numbers(names, *text) : std::nullopt) return values;
  return Error{Errc::corrupt, fmt::format("{} is damaged or was written by a newer build: remove this node "
                                          "from the cluster, empty its directory and add it again",
                                          path)};
}

}  // namespace

Result<std::optional<NodeState>> load_state(disk::Disk& disk, const std::string& directory) {
  const auto loaded = load_numbers(disk, directory + "/raft/state.json", kStateFields);
  if (!loaded) return loaded.error();
  if (!*loaded) return std::nullopt;
  const auto& [node, directory_id, term, vote, membership_commit] = **loaded;
  return NodeState{NodeId{node}, directory_id, {term, NodeId{vote}, EntryIndex{membership_commit}}};
}

Status save_state(disk::Disk& disk, const std::string& directory, const NodeState& state) {
  return disk::replace_file(
      disk, directory + "/raft/state.json",
      encode_numbers(kStateFields, {state.node.value, state.directory_id, state.hard.term,
                                    state.hard.vote.value, state.hard.membership_commit.value}));
}

Result<EntryIndex> load_purged(disk::Disk& disk, const std::string& directory) {
  const auto loaded = load_numbers(disk, directory + "/raft/purged.json", kPurgedFields);
  if (!loaded) return loaded.error();
  return EntryIndex{*loaded ? (**loaded)[0] : 0};
}

Status save_purged(disk::Disk& disk, const std::string& directory, EntryIndex index) {
  return disk::replace_file(disk, directory + "/raft/purged.json",
                            encode_numbers(kPurgedFields, {index.value}));
}

std::string force_recovered_path(const std::string& directory) {
  return directory + "/raft/force_recovered.json";
}

Status save_force_recovered(disk::Disk& disk, const std::string& directory, const NodeState& state,
                            const Membership& before) {
  std::string text;
  JsonWriter out(text);
  out.open('{').name("node").number(state.node.value).name("term").number(state.hard.term);
  out.name("index").number(state.hard.membership_commit.value).name("previousVoters").open('[');
  for (const Member& member : before.members)
    if (member.voter) out.number(member.id.value);
  out.close(']').close('}');
  return disk::replace_file(disk, force_recovered_path(directory), text + "\n");
}

}  // namespace queen::replica
