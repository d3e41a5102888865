#include "lake_verify/latest_objects.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <ranges>

#include "iceberg/file_names.h"
#include "iceberg/manifest.h"
#include "iceberg/manifest_list.h"
#include "json/pointer.h"
#include "latest_format/content_hash.h"

namespace queen::lake_tools {
namespace {

constexpr std::uint64_t kLatestPointerBytesMax = 1 << 20, kLatestStateBytesMax = 1 << 30;
constexpr const char* kLatestHintName = "metadata/version-hint.text";

Error mismatch(std::string what) {
  return {Errc::corrupt, std::move(what)};
}

bool has_statistics(const lake::ColumnStatistics& column, const latest::LeafStatistics& leaf) {
  const std::optional<Bytes> lower = leaf.lower, upper = leaf.upper;
  return column.field_id == leaf.id && column.stored_bytes == leaf.bytes && column.null_count == leaf.nulls &&
         column.lower_bound == lower && column.upper_bound == upper;
}

// `end` is the first key of the next file. Readers skip files by the statistics.
Status check_row_file(const latest::RowLayout& layout, const latest::RowFile& file, BytesView content,
                      std::optional<BytesView> end) {
  const auto summary = lake::summarize_plain_file(content, layout.visible(false));
  auto keys = latest::RowDecoder::open(layout, content, latest::RowDecoder::Part::keys);
  if (!summary || !keys) return summary ? keys.error() : summary.error();
  if (content.size() != file.bytes || summary->rows != file.rows || file.rows == 0)
    return mismatch(fmt::format("{} rows in {} bytes, but the state declares {} in {}", summary->rows,
                                content.size(), file.rows, file.bytes));

  const auto is_wrong = [&summary](const latest::LeafStatistics& leaf) {
    const auto column = std::ranges::find(summary->columns, leaf.id, &lake::ColumnStatistics::field_id);
    return column != summary->columns.end() && !has_statistics(*column, leaf);
  };
  if (summary->has_misfits != file.has_misfits || std::ranges::any_of(file.statistics, is_wrong))
    return mismatch("the state's column statistics differ from the object's");

  Bytes before;
  for (std::uint64_t i = 0; i < file.rows; ++i) {
    const auto row = keys->read(i);
    if (!row) return row.error();
    if (i == 0 && row->key != BytesView(file.first_key))
      return mismatch("its first key is not that in the state");
    if (row->key <= before || (end && row->key >= *end))
      return mismatch(fmt::format("the key of row {} is out of order", i));
    before = row->key;
  }
  return {};
}

// Follows the Iceberg files from the table metadata down, as a reader does. Their locations are those of the
// lake in which they were written, so in a copy only the names count.
class SnapshotCheck {
 public:
  SnapshotCheck(const latest::State& state, const std::map<std::string, Bytes>& contents)
      : state_(state), contents_(contents) {}

  Status run(const latest::RowLayout& layout) {
    const auto json = iceberg::metadata_json(contents_.at(state_.metadata.back()), iceberg::kFileBytesMax);
    if (!json) return json.error();
    const auto at = [&json](const std::vector<std::string>& path) {
      return value_at_pointer(*json, path).value_or(JsonValue());
    };
    location_ = string_of(at({"location"})).value_or("") + "/";

    const auto schema_id = static_cast<std::size_t>(integer_of(at({"current-schema-id"})).value_or(0));
    const iceberg::PlainSchema schema{.id = schema_id, .columns = layout.visible(state_.shows_misfits)};
    if (at({"schemas", "0"}).text != iceberg::encode_schema(schema))
      return mismatch("its schema is not that of the state");
    if (at({"snapshots", "0", "snapshot-id"}).text != at({"current-snapshot-id"}).text)
      return mismatch("its snapshot is not the current one");

    const auto files = data_files(string_of(at({"snapshots", "0", "manifest-list"})).value_or(""));
    if (!files) return files.error();
    const auto is_alike = [this](const iceberg::DataFile& data, const latest::RowFile& file) {
      return data.location == location_ + file.name && data.records == file.rows &&
             data.bytes == file.bytes && std::ranges::equal(data.columns, file.statistics, has_statistics);
    };
    if (std::ranges::equal(*files, state_.published()->files, is_alike)) return {};
    return mismatch("its data files are not those of the state");
  }

 private:
  Result<BytesView> content_at(const std::string& location) const {
    const auto found =
        location.starts_with(location_) ? contents_.find(location.substr(location_.size())) : contents_.end();
    if (found == contents_.end()) return mismatch("it refers to a file that the state lacks: " + location);
    return BytesView(found->second);
  }

  Result<std::vector<iceberg::DataFile>> data_files(const std::string& manifest_list) const {
    const auto list = content_at(manifest_list);
    const auto manifests = list ? iceberg::decode_manifest_list(*list) : list.error();
    if (!manifests) return manifests.error();

    std::vector<iceberg::DataFile> all;
    for (const iceberg::ManifestFile& manifest : *manifests) {
      const auto content = content_at(manifest.location);
      auto files = content ? iceberg::decode_manifest(*content) : content.error();
      if (!files) return files.error();
      if (content->size() != manifest.bytes || files->size() != manifest.files())
        return mismatch("a manifest's size or number of files differs from the manifest list");
      std::ranges::move(*files, std::back_inserter(all));
    }
    return all;
  }

  const latest::State& state_;
  const std::map<std::string, Bytes>& contents_;  // by name
  std::string location_;
};

}  // namespace

bool LatestRoot::refers_to(const std::string& name) const {
  const auto has_file = [&name](const latest::Version& version) {
    return std::ranges::contains(version.files, name, &latest::RowFile::name);
  };
  if (name == hinted || name == state_name) return true;
  return state && (std::ranges::contains(state->metadata, name) || has_file(state->working) ||
                   (state->held && has_file(*state->held)));
}

LatestObjects::LatestObjects(LakeBucket& bucket, BrokerLog* log, std::string sink)
    : bucket_(bucket), log_(log), sink_(std::move(sink)), folder_(latest::folder_key(bucket.path())) {}

void LatestObjects::add_fault(std::string name, std::string what) {
  faults_.push_back({.name = std::move(name), .what = std::move(what)});
}

Result<std::optional<Bytes>> LatestObjects::read(const std::string& name, std::uint64_t bytes_max) {
  auto content = bucket_.get(key_of(name), bytes_max);
  if (!content && content.error().code != Errc::corrupt) return content;

  if (!content) {
    add_fault(name, content.error().what);
  } else if (!*content) {
    add_fault(name, "not found in the bucket");
    faults_.back().may_be_outdated = true;
  } else if (name.starts_with("metadata/") ? iceberg::matches_name(key_of(name), **content)
                                           : latest::has_hash(name, latest::ContentHash::hex_of(**content))) {
    return content;
  } else {
    add_fault(name, "the content does not have the hash in its name");
  }
  return std::optional<Bytes>();
}

Result<std::optional<latest::State>> LatestObjects::read_state(const std::string& name) {
  const auto json = read(name, kLatestStateBytesMax);
  if (!json) return json.error();
  if (!*json) return std::optional<latest::State>();

  auto state = latest::parse_state(**json);
  if (state) return std::optional(*std::move(state));
  add_fault(name, state.error().what);
  return std::optional<latest::State>();
}

// Returns the name of the hinted metadata, or nothing.
Result<std::string> LatestObjects::read_hint() {
  const auto hint = bucket_.get(key_of(kLatestHintName), kLatestPointerBytesMax);
  if (!hint && hint.error().code != Errc::corrupt) return hint.error();
  if (hint && !*hint) return std::string();

  std::string name = hint ? iceberg::hinted_metadata("", **hint).substr(1) : "";
  if (latest::stamp_of(name)) return name;
  add_fault(kLatestHintName, "does not name a metadata file");
  return std::string();
}

// Like a restored broker, it prefers the copy in the bucket if that is newer.
Result<std::optional<latest::Pointer>> LatestObjects::read_pointer() {
  const std::string name(latest::kSignedPointerName);
  const auto json = bucket_.get(key_of(name), kLatestPointerBytesMax);
  if (!json && json.error().code != Errc::corrupt) return json.error();
  if (!json || (*json && !latest::parse_signed(**json, std::nullopt)))
    add_fault(name, "is not the copy of a pointer");
  if (log_ == nullptr) return std::optional<latest::Pointer>();

  auto pointer = log_->latest_pointer(sink_);
  if (!pointer || !*pointer || !json || !*json) return pointer;
  auto copy = latest::parse_signed(**json, (*pointer)->secret);
  return copy && copy->stamp > (*pointer)->stamp ? std::optional(*std::move(copy)) : *std::move(pointer);
}

Result<LatestRoot> LatestObjects::find_root() {
  // The hint is written after the commit, so it is read before.
  auto hinted = read_hint();
  if (!hinted) return hinted.error();
  LatestRoot root{.hinted = *std::move(hinted), .state_name = "", .state = {}};

  const auto pointer = read_pointer();
  if (!pointer) return pointer.error();
  Status found;
  if (log_ == nullptr && !root.hinted.empty()) found = find_hinted_state(root);
  if (*pointer) found = find_committed_state(root, **pointer);
  if (!found) return found.error();
  return root;
}

Status LatestObjects::find_committed_state(LatestRoot& root, const latest::Pointer& pointer) {
  // After a change of prefix, the pointer names the old table until the next commit.
  const bool is_elsewhere =
      !pointer.table.empty() && !pointer.table.contains("/" + folder_ + "/") && !bucket_.is_copy();
  if (pointer.is_off() || is_elsewhere) return {};

  root.state_name = pointer.state;
  auto state = read_state(pointer.state);
  if (!state) return state.error();
  root.state = *std::move(state);
  if (!root.state) return {};

  const latest::Version none,
      &published = root.state->published() != nullptr ? *root.state->published() : none;
  const bool has_its_metadata = root.state->metadata.empty()
                                    ? pointer.table.empty()
                                    : pointer.table.ends_with("/" + root.state->metadata.back());
  if (!has_its_metadata || pointer.through != published.through || pointer.rows != published.rows())
    add_fault(pointer.state, "the broker's pointer does not match this state");
  return check_hint(root.hinted, pointer);
}

// The hint may be behind. A commit is marked only once its hint has been written.
Status LatestObjects::check_hint(const std::string& hinted, const latest::Pointer& pointer) {
  if (pointer.table.empty() || (!hinted.empty() && pointer.table.ends_with("/" + hinted))) return {};
  if (!hinted.empty()) {
    const auto metadata = read(hinted, iceberg::kFileBytesMax);
    return metadata ? Status() : metadata.error();
  }
  if (pointer.last_mark().stamp != pointer.stamp) return {};

  const auto hint = bucket_.get(key_of(kLatestHintName), kLatestPointerBytesMax);
  if (!hint && hint.error().code != Errc::corrupt) return hint.error();
  if (hint && !*hint) add_fault(kLatestHintName, "not found in the bucket");
  return {};
}

// The state of the commit that wrote the metadata may have been swept, if later ones have changed no row.
Status LatestObjects::find_hinted_state(LatestRoot& root) {
  std::vector<std::string> names;
  Status listed = bucket_.each_key(key_of("states/"), [&](const std::string& key, const s3::ObjectDetails&) {
    std::string name = key.substr(folder_.size() + 1);
    if (latest::stamp_of(name) >= latest::stamp_of(root.hinted)) names.push_back(std::move(name));
    return Status();
  });
  if (!listed) return listed;

  const std::size_t known_faults = faults_.size();
  for (const std::string& name : std::views::reverse(names)) {
    auto state = read_state(name);
    if (!state) return state.error();
    if (!*state || (*state)->metadata.empty() || (*state)->metadata.back() != root.hinted) continue;
    root.state_name = name;
    root.state = *std::move(state);
    return {};
  }

  if (faults_.size() > known_faults) return {};
  add_fault(root.hinted, "the version hint names it, but no state does");
  faults_.back().may_be_outdated = true;
  return {};
}

Status LatestObjects::check_metadata(const latest::State& state, const latest::RowLayout& layout) {
  std::map<std::string, Bytes> contents;
  bool has_all = true;
  for (const std::string& name : state.metadata) {
    auto content = read(name, iceberg::kFileBytesMax);
    if (!content) return content.error();
    has_all = has_all && content->has_value();
    contents[name] = std::move(*content).value_or("");
  }
  if (!has_all) return {};

  const Status alike = SnapshotCheck(state, contents).run(layout);
  if (!alike) add_fault(state.metadata.back(), alike.error().what);
  return {};
}

Result<bool> LatestObjects::check_files(const latest::Version& version, const latest::RowLayout& layout,
                                        const EachFile& each) {
  const std::size_t known_faults = faults_.size();
  for (std::size_t i = 0; i < version.files.size(); ++i) {
    const latest::RowFile& file = version.files[i];
    const auto content = read(file.name, kObjectBytesMax);
    if (!content) return content.error();
    if (!*content) continue;

    const bool is_last = i + 1 == version.files.size();
    Status sound =
        check_row_file(layout, file, **content,
                       is_last ? std::nullopt : std::optional<BytesView>(version.files[i + 1].first_key));
    if (sound && each) sound = each(i, **content);
    if (!sound && sound.error().code != Errc::corrupt) return sound.error();
    if (!sound) add_fault(file.name, sound.error().what);
  }
  return faults_.size() == known_faults;
}

}  // namespace queen::lake_tools
